//! Waits for a change to a workload to take effect, and shows its progress.

use std::time::{Duration, Instant};

use prism_api::{ReplicaState, WorkloadView, routes};
use prism_types::{Millis, RolloutPhase};

use super::verdict::{Verdict, WaitGoal};
use super::wait::{LONG_POLL, TimeLimit, next_view, stop_limit};
use super::{failure, listeners, set_aside, tail};
use crate::exit::Failure;
use crate::output::CliOutput;
use crate::output::live::{LiveProgress, Progress};
use crate::server::Server;

/// The verdict and the display depend on time too, so a poll must return without a change.
pub(crate) const REFRESH: Duration = Duration::from_secs(1);
/// A shorter wait needs no progress display.
pub(crate) const SHOW_AFTER: Duration = Duration::from_secs(2);
/// The server has no deadline for an automatic rollback.
const ROLLBACK_LIMIT: Millis = Millis(60_000);

/// Keeps `view` current while it waits. With `detach`, reports only a failure that is already known.
pub(super) async fn wait(
    view: &mut WorkloadView,
    mut goal: WaitGoal,
    detach: bool,
    mut limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    limit.renew();
    let known = set_aside::known_before(view, !goal.keeps_revision);
    let verdict = match detach {
        true => goal.evaluate(view, Duration::ZERO),
        false => watch(view, &mut goal, limit, server, out)
            .await
            .map_err(|e| e.next(format!("prismctl workload get {}", view.name)))?,
    };
    conclude(view, &goal, verdict, detach, limit, server, out).await?;
    if detach {
        return Ok(());
    }
    set_aside::check(view, &known, limit, server).await?;
    if goal.expects_listeners {
        listeners::check(view, limit, server, out).await?;
    }
    Ok(())
}

/// Turns a bad verdict into an error, after printing the instance's output and awaiting a rollback.
pub(crate) async fn conclude(
    view: &mut WorkloadView,
    goal: &WaitGoal,
    verdict: Verdict,
    detach: bool,
    mut limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let failed = match verdict {
        Verdict::Waiting | Verdict::Succeeded => return Ok(()),
        Verdict::Failed(failed) => failed,
        Verdict::Superseded(change) => {
            // A later rollout hides this revision's failure, which the history still has.
            let history = server
                .client()
                .list(routes::WorkloadRevisions.at(view.id.to_string()))
                .await;
            let own = history
                .unwrap_or_default()
                .into_iter()
                .find(|r| r.revision == goal.revision && !r.current);
            own.and_then(|r| r.failure)
                .ok_or_else(|| failure::superseded(view, goal.revision, change))?
        }
    };
    if let Some(instance) = failed.instance {
        tail::note_last_output(view.id, instance, server, out).await;
        if let Some(note) = view.blocked_note_for(|it| it.id == instance) {
            out.note(&note);
        }
    }
    if !detach && view.rollout.phase == RolloutPhase::RollingBack {
        out.note(&format!("rolling back to revision {}", view.revision));
        limit.renew();
        let rollback = await_rollback(view, server);
        if let Err(e) | Ok(Err(e)) = limit
            .run(ROLLBACK_LIMIT, "the rollback continues", rollback)
            .await
        {
            out.note(e.message());
        }
    }
    Err(failure::failed(view, &failed))
}

async fn await_rollback(view: &mut WorkloadView, server: &Server) -> Result<(), Failure> {
    while view.rollout.phase == RolloutPhase::RollingBack && !view.stopped {
        let Some(next) = next_view(view, LONG_POLL, server).await? else {
            break;
        };
        *view = next;
    }
    Ok(())
}

async fn watch(
    view: &mut WorkloadView,
    goal: &mut WaitGoal,
    mut limit: TimeLimit,
    server: &Server,
    out: &CliOutput,
) -> Result<Verdict, Failure> {
    let since = Instant::now();
    let mut display = LiveProgress::new(out.live);
    let mut most_ready = view.up_to_date;
    loop {
        let verdict = goal.evaluate(view, since.elapsed());
        if verdict != Verdict::Waiting {
            return Ok(verdict);
        }
        let activity = activity(view, goal.expects_stopped);
        let state = format!(
            "the change to workload {} continues ({activity})",
            view.name
        );
        if since.elapsed() >= SHOW_AFTER {
            display.show(&Progress {
                total: view.replicas.into(),
                done: view.up_to_date.into(),
                note: Some(activity),
                ..Progress::default()
            });
        }
        if has_deadline(view) && !goal.expects_stopped || view.up_to_date > most_ready {
            most_ready = most_ready.max(view.up_to_date);
            limit.renew();
        }
        let next = limit
            .run(stop_limit(view), &state, next_view(view, REFRESH, server))
            .await?;
        match next.map_err(failure::wait_interrupted)? {
            Some(next) => *view = next,
            None => return Ok(Verdict::Superseded("removed")),
        }
    }
}

/// Whether the server ends the rollout by itself. Waiting for a dependency pauses its deadline.
pub(crate) fn has_deadline(view: &WorkloadView) -> bool {
    use RolloutPhase::{Fetching, Hook, Rolling};
    view.unknown_since.is_none()
        && view.waiting.is_none()
        && matches!(view.rollout.phase, Fetching | Hook | Rolling)
}

/// Describes the step or obstacle that the change is waiting for.
pub(crate) fn activity(view: &WorkloadView, stops: bool) -> String {
    if let Some(why) = &view.waiting {
        return why.clone();
    }
    let obstacle = view
        .instances
        .iter()
        .filter(|i| i.revision == view.revision && !i.ready && i.status != ReplicaState::Stopped)
        .find_map(|i| i.message.as_ref());
    let step = match (view.rollout.phase, obstacle.or(view.message.as_ref())) {
        _ if stops => "stopping instances",
        (_, Some(why)) => return format!("waiting: {why}"),
        (RolloutPhase::Fetching, _) => "downloading the image and files",
        (RolloutPhase::Hook, _) => "running update.before",
        (RolloutPhase::RollingBack, _) => "rolling back",
        _ if view.up_to_date < view.replicas => "waiting for instances to become ready",
        _ => "waiting for new instances to stay ready and old ones to stop",
    };
    step.to_owned()
}
