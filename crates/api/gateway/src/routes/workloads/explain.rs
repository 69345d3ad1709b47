//! Explains the state of a workload or of one of its instances.

use axum::body::Body;
use axum::http::Response;
use prism_api::{
    CandidateView, ExplainView, InstanceView, ReplicaState, WorkloadState, WorkloadView,
};
use prism_scheduler::{Explanation, NodeFit};
use prism_state::State;
use prism_types::{Health, InstanceId, InstanceRole, Millis, RolloutPhase, TimeMs, WorkloadId};
use serde_json::json;

use super::locate;
use super::view::instance_view;
use crate::app::App;
use crate::handler::api_error::ApiResult;
use crate::handler::api_request::ApiRequest;
use crate::handler::response;
use crate::handler::workload_lookup::{SlotInstance, listed_instances};

/// Adds the scheduler's reason to the first pending instance, and to those with the same needs.
/// Only one is explained, because that takes a scheduling round.
pub(super) async fn add_wait_reason(
    app: &App,
    instances: &mut [InstanceView],
) -> Option<Explanation> {
    let first = instances
        .iter()
        .find(|i| i.status == ReplicaState::Pending)?
        .id;
    let found = app.control.explain(&first.to_string()).await.ok()?;
    let fill = |s: &State| {
        let needs = |id: InstanceId| {
            let i = SlotInstance::of(s.instance(id)?)?;
            (i.state() == ReplicaState::Pending).then_some((
                i.revision,
                i.record.role,
                i.record.affinity,
            ))
        };
        let explained = needs(first)?;
        for instance in instances
            .iter_mut()
            .filter(|i| needs(i.id) == Some(explained))
        {
            instance.message = Some(found.sentence.clone());
        }
        Some(())
    };
    app.control.read(fill).await?;
    Some(found)
}

pub(crate) async fn explain(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let id = super::id_of(app, request).await?;
    response::json(&explanation(app, id).await?)
}

pub(crate) async fn explanation(app: &App, id: WorkloadId) -> ApiResult<ExplainView> {
    let found = app.control.read(|s| super::view(s, id)).await;
    let view = found.ok_or_else(|| super::removed(id))?;
    let mut summary = describe_workload(&view);
    if let Some(error) = view.removal_error() {
        summary += &format!("; {error}");
    }
    // Instances with problems come first. A finished one of another revision is history.
    let chosen = view
        .instances
        .iter()
        .find(|i| !view.stopped && i.revision == view.revision || i.finished.is_none());
    let (mut verdicts, mut described) = (Vec::new(), None);
    if let Some(instance) = chosen
        && let Ok(found) = app.control.explain(&instance.id.to_string()).await
    {
        summary += &format!("; {}", describe(instance, &found, app.control.now()));
        verdicts = candidates(found);
        described = Some(instance.id);
    }
    let unmentioned_outage = |s: &State| {
        let own = described.and_then(|id| SlotInstance::of(s.instance(id)?)?.driver_outage(s));
        listed_instances(s, id)
            .find_map(|i| Some((i.slot, i.driver_outage(s)?)))
            .filter(|_| own.is_none())
    };
    if let Some((slot, outage)) = app.control.read(unmentioned_outage).await {
        summary += &format!("; for replica {slot}, {outage}");
    }
    let failed = view.rollout.failure.as_ref().and_then(|it| it.instance);
    let blocked = view.blocked_note_for(|i| i.revision == view.revision || Some(i.id) == failed);
    summary.extend(blocked.map(|note| format!("; {note}")));
    Ok(ExplainView {
        pools: None,
        cluster: None,
        subject: view.name.clone(),
        kind: "workload".to_owned(),
        status: view.status.to_string(),
        summary,
        advice: advice(&view, chosen),
        candidates: verdicts,
        details: json!({
            "code": view.reason.map(|reason| reason.as_code()),
            "cause": view.cause,
            "instance": chosen.map(|instance| instance.id),
            "owner": view.owner,
            "revision": view.revision,
            "rollout": view.rollout,
        }),
    })
}

pub(crate) async fn instance_explanation(app: &App, id: InstanceId) -> ApiResult<ExplainView> {
    let read = |s: &State| {
        let record = s.instance(id)?;
        Some((
            s.workload_of(record)?.name.clone(),
            instance_view(s, &SlotInstance::of(record)?),
        ))
    };
    let (workload, instance) = app
        .control
        .read(read)
        .await
        .ok_or_else(|| locate::removed(id))?;
    let found = app.control.explain(&id.to_string()).await?;
    Ok(ExplainView {
        pools: None,
        cluster: None,
        subject: id.to_string(),
        kind: "instance".to_owned(),
        status: instance.status.to_string(),
        summary: describe(&instance, &found, app.control.now()),
        advice: String::new(),
        candidates: candidates(found),
        details: json!({
            "code": instance.reason.map(|reason| reason.as_code()),
            "cause": instance.cause,
            "revision": instance.revision,
            "slot": instance.slot,
            "workload": workload,
        }),
    })
}

fn describe_workload(view: &WorkloadView) -> String {
    if view.stopped {
        return "the workload was stopped".to_owned();
    }
    let revision = view.revision;
    let mut text = format!("{} of {} replicas are ready", view.ready, view.replicas);
    if view.up_to_date < view.ready {
        text += &format!(", {} with the current revision {revision}", view.up_to_date);
    }
    // A replica that waits for lost data has no instance to explain.
    if view.reason == Some(prism_types::Reason::Lost)
        && view.cause == Some(prism_types::WorkloadReason::WaitingForNode)
        && let Some(message) = &view.message
    {
        text += &format!("; {message}");
    }
    if view.per_node && view.replicas == 0 {
        text += "; no node is eligible";
    }
    if let Some(failure) = &view.rollout.failure {
        text += &format!(
            "; revision {} failed ({}): {}",
            failure.revision, failure.reason, failure.message
        );
    }
    let phase = match view.rollout.phase {
        RolloutPhase::Fetching => Some("downloading"),
        RolloutPhase::Hook => Some("running update.before for"),
        RolloutPhase::Rolling => Some("rolling out"),
        RolloutPhase::RollingBack => Some("rolling back to"),
        RolloutPhase::RolledBack => Some("rolled back to"),
        RolloutPhase::Complete | RolloutPhase::Failed => None,
    };
    text.extend(phase.map(|phase| format!("; {phase} revision {revision}")));
    if !view.stale_secrets.is_empty() {
        text += &format!("; changed secrets: {}", view.stale_secrets.join(", "));
    }
    text
}

fn advice(view: &WorkloadView, chosen: Option<&InstanceView>) -> String {
    let command = |verb: &str| match view.namespace.as_str() {
        "default" => format!("prismctl workload {verb} {}", view.name),
        other => format!("prismctl workload {verb} {} --namespace {other}", view.name),
    };
    let is_broken = matches!(view.status, WorkloadState::Degraded | WorkloadState::Failed);
    let failing = chosen
        .filter(|i| is_broken && !i.ready && i.node_id.is_some())
        .map(|i| i.id);
    let failed = view
        .rollout
        .failure
        .as_ref()
        .and_then(|failure| failure.instance);
    if chosen.is_some_and(|i| i.status == ReplicaState::Disconnected) {
        "check the node: prismctl node ls".to_owned()
    } else if view.stopped {
        format!("to start it: {}", command("start"))
    } else if let Some(id) = failing.or(failed) {
        format!("check the output: {} --instance {id}", command("logs"))
    } else if !view.stale_secrets.is_empty() {
        format!("to use the new secrets: {}", command("restart"))
    } else {
        String::new()
    }
}

fn describe(instance: &InstanceView, placement: &Explanation, now: TimeMs) -> String {
    let role = match instance.role {
        InstanceRole::Replica => "",
        InstanceRole::Hook => " (update.before)",
        InstanceRole::Prefetch => " (download)",
    };
    let mut text = format!("instance {}{role} is {}", instance.id, instance.status);
    if instance.status == ReplicaState::Pending {
        return format!("{text}: {}", placement.sentence);
    }
    if let Some(node) = &instance.node {
        text += &format!(" on {node}");
    }
    let guest = instance.guest.as_ref();
    if guest.is_some_and(|guest| guest.emulated) {
        text += " with an emulated CPU";
    }
    if let Some(at) = instance.next_restart {
        let left = Millis(at.since(now).0.next_multiple_of(1_000).max(1_000));
        text += &format!(" (restart {} in {left})", instance.restarts);
    } else if guest.is_some_and(|guest| !guest.ready) {
        text += " and is not ready yet";
    } else if instance.status == ReplicaState::Running && instance.health == Health::Starting {
        text += " and has not passed its health or port check yet";
    } else if let Some(note) = &instance.placement {
        text += &format!(" ({note})");
    }
    if let Some(message) = &instance.message {
        text += &format!(": {message}");
    }
    text
}

/// The scheduler's verdict on each node.
pub(crate) fn candidates(found: Explanation) -> Vec<CandidateView> {
    let candidates = found.nodes.into_iter().map(|n| match n.verdict {
        NodeFit::Fits(score) => CandidateView {
            node: n.name,
            fits: true,
            score: Some(score.total()),
            score_terms: Some(
                score
                    .terms()
                    .map(|(name, value)| prism_api::ScoreTermView {
                        name: name.to_owned(),
                        value,
                    })
                    .collect(),
            ),
            reason: None,
            cause: None,
        },
        NodeFit::Rejected(why) => CandidateView {
            node: n.name,
            fits: false,
            score: None,
            score_terms: None,
            reason: Some(why.message),
            cause: why.cause,
        },
    });
    candidates.collect()
}
