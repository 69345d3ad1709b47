//! Delivers webhooks from the event log, saving progress after each attempt. Delivery is at least
//! once, and a failing message does not block the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prism_api::EventView;
use prism_background::{CallFailure, LoopRunner};
use prism_gateway::resources::events::{self, EventSelector};
use prism_gateway::resources::{jobs, workloads};
use prism_gateway::service::{ApiResult, App};
use prism_state::{AccessCommand, Command, Delivery, State, WebhookProgress, WebhookRecord};
use prism_types::{Backoff, ConditionKind, Id, InstanceId, JobId, Millis, WorkloadId};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::message;

/// Maximum pending deliveries per webhook. Later events wait in the log.
const PENDING_MAX: usize = 100;
/// Delays after failed deliveries.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(1_000, 300_000);
/// A message is dropped once it reaches both this event age and this number of failures.
const DROP_AFTER: (Millis, u32) = (Millis(3 * Millis::DAY.0), 10);
/// Minimum time between reads of the event log, so that it is not read after every commit.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often progress is saved when events were only skipped.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps one delivery task running for each webhook.
pub(crate) async fn supervise(app: &Arc<App>) {
    let (mut changed, mut tasks, mut known) =
        (app.control.changed(), JoinSet::new(), BTreeSet::new());
    loop {
        let current: BTreeSet<Id> = app
            .control
            .read(|s| s.webhooks().map(|hook| hook.id).collect())
            .await;
        for id in current.difference(&known) {
            tasks.spawn(serve(app.clone(), *id));
        }
        known = current;
        while tasks.try_join_next().is_some() {}
        if changed.changed().await.is_err() {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The endpoint's failures are stored in the webhook, and raise the same condition.
fn runner_for<'a>(app: &'a App, hook: &WebhookRecord) -> LoopRunner<'a> {
    let key = ConditionKind::Webhook
        .of(hook.name.as_str())
        .in_namespace(&hook.namespace);
    app.control.runner(key).every(50 * POLL_INTERVAL)
}

async fn serve(app: Arc<App>, id: Id) {
    let (mut changed, mut next, mut last_checkpoint) = (app.control.changed(), 0, Instant::now());
    let mut runner = None;
    loop {
        changed.mark_unchanged();
        let Some(hook) = app
            .control
            .read(|s| s.webhooks().find(|hook| hook.id == id).cloned())
            .await
        else {
            return;
        };
        if hook.paused {
            if changed.changed().await.is_err() {
                return;
            }
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let runner = runner.get_or_insert_with(|| runner_for(&app, &hook));
        let before = WebhookProgress {
            next: next.max(hook.progress.next),
            ..hook.progress.clone()
        };
        let step = async {
            let mut progress = before.clone();
            enqueue_new_events(&app, &hook, &mut progress).await?;
            let has_tried = deliver_next(&app, &hook, &mut progress).await?;
            if has_tried
                || progress.pending != before.pending
                || progress != hook.progress && last_checkpoint.elapsed() >= CHECKPOINT_INTERVAL
            {
                app.control
                    .propose_for(
                        Command::Access(AccessCommand::AdvanceWebhook(id, progress.clone())),
                        None,
                        None,
                    )
                    .await?;
                last_checkpoint = Instant::now();
            }
            next = progress.next;
            let due = progress.pending.iter().map(|delivery| delivery.due).min();
            ApiResult::Ok((due, progress.dropped - before.dropped))
        };
        let round = async { step.await.map_err(|error| error.rejection.into()) };
        let Some((due, dropped)) = runner.round(round).await else {
            runner.pause().await;
            continue;
        };
        runner.dropped(dropped, "messages");
        let wait = due.map_or(CHECKPOINT_INTERVAL, |at| {
            Duration::from_millis(at.since(app.control.now()).0)
        });
        if !wait.is_zero() {
            // A timeout means that the next step is due.
            let _ = timeout(wait, changed.changed()).await;
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether the event's subject has the webhook's labels. Returns `None` if the subject is no longer known.
fn has_labels(app: &App, state: &State, hook: &WebhookRecord, event: &EventView) -> Option<bool> {
    let Some(id) = message::subject_of(event).filter(|_| !hook.labels.is_empty()) else {
        return Some(true);
    };
    let labels_of = |id| {
        state
            .job(JobId(id))
            .map(|job| &job.spec().labels)
            .or_else(|| Some(&state.sandbox(InstanceId(id))?.spec.labels))
            .or_else(|| Some(&state.workload_spec(WorkloadId(id))?.labels))
            .or_else(|| {
                let agent = state.agents().agent(prism_types::AgentId(id))?;
                Some(&state.agent_program(agent)?.instance.labels)
            })
            .or_else(|| Some(&state.scheduled_spec(prism_types::ScheduleId(id))?.labels))
    };
    let labels = labels_of(id)
        .cloned()
        .or_else(|| {
            let run = state.pipeline_run(prism_types::PipelineId(id))?;
            let label = (prism_state::PIPELINE_LABEL.to_owned(), run.name.to_string());
            Some([label].into())
        })
        .or_else(|| Some(jobs::removed_view(app, id)?.labels))
        .or_else(|| Some(workloads::removed_view(app, id)?.labels));
    let has_all = labels.map(|labels| {
        hook.labels
            .iter()
            .all(|(key, value)| labels.get(key) == Some(value))
    });
    has_all.or(event.kind.ends_with("removed").then_some(false))
}

async fn enqueue_new_events(
    app: &App,
    hook: &WebhookRecord,
    progress: &mut WebhookProgress,
) -> ApiResult<()> {
    let selector = EventSelector::in_namespace(&hook.namespace, hook.events.clone());
    let due = app.control.now().max(progress.quiet_until);
    while let capacity @ 1.. = PENDING_MAX.saturating_sub(progress.pending.len()) {
        let read = events::read(app, &selector, progress.next, capacity).await?;
        let gap = events::gap(app, &selector, progress.next.max(progress.gap + 1))
            .await
            .map(|removed| removed.last);
        let label_matches: Vec<_> = app
            .control
            .read(|s| {
                read.matching
                    .iter()
                    .map(|event| (event.seq, has_labels(app, s, hook, event)))
                    .collect()
            })
            .await;
        let seqs_with = |verdict| {
            label_matches
                .iter()
                .filter(move |(_, has)| *has == verdict)
                .map(|(seq, _)| *seq)
        };
        let new = gap
            .max(seqs_with(None).max())
            .map(|seq| (seq, true))
            .into_iter()
            .chain(seqs_with(Some(true)).map(|seq| (seq, false)));
        progress.pending.extend(new.map(|(seq, is_gap)| Delivery {
            seq,
            is_gap,
            since: due,
            failures: 0,
            due,
        }));
        (progress.next, progress.gap) = (read.next, gap.unwrap_or(progress.gap));
        if !read.is_full {
            break;
        }
    }
    Ok(())
}

/// Sends the next message that is due. Returns whether there was one.
async fn deliver_next(
    app: &App,
    hook: &WebhookRecord,
    progress: &mut WebhookProgress,
) -> ApiResult<bool> {
    let first = progress
        .pending
        .iter()
        .copied()
        .enumerate()
        .min_by_key(|(_, delivery)| delivery.due);
    let Some((
        at,
        Delivery {
            seq, is_gap, since, ..
        },
    )) = first.filter(|(_, delivery)| delivery.due <= app.control.now())
    else {
        return Ok(false);
    };
    let found = events::read(
        app,
        &EventSelector::in_namespace(&hook.namespace, Vec::new()),
        seq,
        1,
    )
    .await?
    .matching
    .pop();
    let event = found
        .filter(|event| event.seq == seq && !is_gap)
        .unwrap_or_else(|| events::removed_event(seq, seq, since));
    let is_old = app.control.now().since(event.at) >= DROP_AFTER.0;
    let Err(failure) = message::send(app, hook, event).await else {
        progress.pending.remove(at);
        progress.delivered += 1;
        progress.last_error.take_if(|_| progress.pending.is_empty());
        return Ok(true);
    };
    // If the webhook was updated meanwhile, the failure came from the old endpoint. Retry immediately.
    let updated_at = |s: &State| {
        s.webhook(&hook.namespace, &hook.name)
            .filter(|now| now.updated != hook.updated)
            .map(|now| now.updated)
    };
    if let Some(at) = app.control.read(updated_at).await {
        progress
            .pending
            .iter_mut()
            .for_each(|delivery| delivery.due = at);
        return Ok(true);
    }
    let now = app.control.now();
    record_failure(progress, at, &failure, is_old, now);
    Ok(true)
}

/// Reschedules or drops the failed delivery at `index` in `pending`.
fn record_failure(
    progress: &mut WebhookProgress,
    index: usize,
    failure: &CallFailure,
    is_old: bool,
    now: prism_types::TimeMs,
) {
    let Delivery { seq, failures, .. } = progress.pending[index];
    progress.last_error = Some(format!("event {seq}: {failure:.300}"));
    let backoff = RETRY_BACKOFF.delay_ms(failures);
    progress.pending[index] = Delivery {
        failures: failures + 1,
        due: now.after(backoff),
        ..progress.pending[index]
    };
    if matches!(failure, CallFailure::Refused(_)) || is_old && failures >= DROP_AFTER.1 {
        progress.pending.remove(index);
        progress.dropped += 1;
    }
    if let Some(delay) = failure.requested_delay() {
        progress.quiet_until = now.after(Millis(delay.as_secs() * 1_000));
        progress
            .pending
            .iter_mut()
            .for_each(|other| other.due = other.due.max(progress.quiet_until));
    }
}
