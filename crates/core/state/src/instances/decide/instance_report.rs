//! Applies the status that a worker reports for an instance.

use prism_types::{
    DesiredState, DriftReport, ExitStatus, Health, InstanceId, InstancePhase, InstanceState,
    InstanceStatus, NodeId, Reason, Rejection, RunReport, StopCause, TimeMs, WorkloadReason,
    exit_text, signal_text,
};

use super::instance::{emit, end, enter_state, store};
use crate::agents::decide::runs;
use crate::decide::draft::ChangeBuilder;
use crate::{InstanceRecord, LastExit, Reply, Subject};

/// Maximum number of characters kept of a worker's explanation.
const DETAIL_MAX: usize = 300;

pub(crate) fn report(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    id: InstanceId,
    status: &InstanceStatus,
) -> Reply {
    let changes_before = d.changes.len();
    if let Some(instance) = d.state.instance(id)
        && instance.node == Some(node)
        && !instance.state.is_final()
        && (status.generation == 0 || status.generation >= instance.generation)
    {
        let ended = runs::evidence(instance, &status.phase)
            .map(|evidence| runs::with_lease_wait(d, instance, evidence));
        apply_status(d, ended.as_ref().unwrap_or(instance), status);
        if has_run(status) {
            crate::workloads::decide::data::bind(d, instance);
            runs::started(d, instance);
        }
    }
    let accepted = d.changes.len() > changes_before;
    Reply::Recorded {
        accepted: u32::from(accepted),
        duplicates: u32::from(!accepted),
    }
}

/// Drift of an agent's instance, or of one that the node should not have, is an event of the node.
pub(crate) fn drift(
    d: &mut ChangeBuilder<'_>,
    node: NodeId,
    report: &DriftReport,
) -> Result<Reply, Rejection> {
    let name = &d.require_node(node)?.record.name;
    let message = with_detail(
        format!("drift on node {name} ({})", report.kind),
        &report.detail,
    );
    match d
        .state
        .instance(report.instance)
        .filter(|i| i.node == Some(node) && !i.is_agent())
    {
        Some(instance) => emit(d, instance, "instance.drift", message),
        None => {
            let message = format!("instance {}: {message}", report.instance);
            d.event("instance.drift", Subject::Node(node), None, message);
        }
    }
    Ok(Reply::Ok)
}

/// Whether the status shows that the program has started, so that it may have written data.
fn has_run(status: &InstanceStatus) -> bool {
    match &status.phase {
        InstancePhase::Running { .. } => true,
        InstancePhase::Backoff { last, .. } | InstancePhase::Exited(last) => {
            last.cause != StopCause::StartFailed
        }
        InstancePhase::Gone => false,
    }
}

fn apply_status(d: &mut ChangeBuilder<'_>, old: &InstanceRecord, status: &InstanceStatus) {
    if old.state == InstanceState::Stopping {
        if status.phase.is_final() {
            end(
                d,
                old,
                InstanceState::Stopped,
                old.reason,
                old.message.clone(),
            );
        }
    } else if super::pause::has_changed(d, old, status) {
        super::pause::record_change(d, &with_driver_status(old, status));
    } else if old.is_sandbox() {
        apply_to_sandbox(d, old, status);
    } else {
        apply_to_replica(d, old, status);
    }
}

fn with_driver_status(old: &InstanceRecord, status: &InstanceStatus) -> InstanceRecord {
    InstanceRecord {
        driver_status: status.driver_status.clone(),
        ..old.clone()
    }
}

/// A sandbox has no restarts and no health check.
fn apply_to_sandbox(d: &mut ChangeBuilder<'_>, old: &InstanceRecord, status: &InstanceStatus) {
    match &status.phase {
        InstancePhase::Running { since } if old.state == InstanceState::Starting => {
            begin_run(d, with_driver_status(old, status), *since);
        }
        InstancePhase::Running { .. } if old.driver_status != status.driver_status => {
            store(d, with_driver_status(old, status))
        }
        InstancePhase::Running { .. } | InstancePhase::Backoff { .. } => {}
        InstancePhase::Exited(report) => exit(d, old, report, sandbox_exit_message(report)),
        InstancePhase::Gone => lose(d, old, "the sandbox is no longer running on its node"),
    }
}

fn apply_to_replica(d: &mut ChangeBuilder<'_>, old: &InstanceRecord, status: &InstanceStatus) {
    let blocked = status.blocked.iter().take(prism_types::BLOCKED_MAX);
    let mut new = InstanceRecord {
        restarts: status.restarts,
        health: status.health,
        cause: status.cause.or(old.cause),
        ports: status.ports.clone(),
        slow_start: status.slow_start,
        blocked: Vec::from_iter(blocked.map(|it| it.chars().take(DETAIL_MAX).collect())),
        driver_status: status.driver_status.clone(),
        reason: None,
        message: String::new(),
        ..old.clone()
    };
    let restarted = new.restarts != old.restarts;
    let is_new_run = restarted || old.state != InstanceState::Running;
    // Controllers compare start times with the leader's clock, which may differ from the node's.
    let now = d.now;
    new.last_exit = last_exit(old, status);
    if new.health == Health::Unhealthy && old.health != Health::Unhealthy {
        emit(d, &new, "instance.unhealthy", health_message(old, status));
    }
    match &status.phase {
        InstancePhase::Running { .. } => {
            new.message = running_message(&new, status);
            crate::workloads::decide::record_open_ports(d, old, &new);
            if is_new_run {
                begin_run(d, new.clone(), now);
            } else if new != *old {
                store(d, new.clone());
            }
            if new.health == Health::Healthy && (restarted || old.health != Health::Healthy) {
                emit(
                    d,
                    &new,
                    "instance.healthy",
                    "health check passed".to_owned(),
                );
            }
        }
        InstancePhase::Backoff { last, retry_at } => {
            new.state = InstanceState::Starting;
            new.next_restart = Some(*retry_at);
            new.reason = last.failure();
            new.message = replica_exit_message(last, new.health);
            if restarted || old.next_restart.is_none() {
                let message = format!("{}; restart {} is scheduled", new.message, new.restarts);
                emit(d, &new, "instance.restarting", message);
            }
            if new != *old {
                store(d, new);
            }
        }
        InstancePhase::Exited(report) => {
            // A short run can exit before it is reported as running.
            if is_new_run && report.cause != StopCause::StartFailed {
                new.started = Some(now);
            }
            exit(d, &new, report, replica_exit_message(report, new.health));
        }
        InstancePhase::Gone => {
            let missing = InstanceRecord {
                cause: Some(WorkloadReason::Missing),
                ..old.clone()
            };
            lose(d, &missing, "no longer running on its node");
        }
    }
}

fn running_message(instance: &InstanceRecord, status: &InstanceStatus) -> String {
    match status
        .driver_status
        .as_ref()
        .and_then(|guest| guest.waiting_reason())
    {
        Some(reason) => reason,
        None if status.health_detail.is_empty() => String::new(),
        None => health_message(instance, status),
    }
}

fn health_message(instance: &InstanceRecord, status: &InstanceStatus) -> String {
    let summary = match status.health {
        _ if status.ports.as_ref().is_some_and(|it| it.has_wrong_answer) => "not ready",
        _ if status.slow_start => "health check has not passed since the start",
        Health::Starting if instance.spec.health_check().is_none() => "not ready",
        _ => "health check failed",
    };
    with_detail(summary.to_owned(), &status.health_detail)
}

fn last_exit(old: &InstanceRecord, status: &InstanceStatus) -> Option<Box<LastExit>> {
    match &status.phase {
        InstancePhase::Backoff { last, .. } | InstancePhase::Exited(last) => {
            Some(Box::new(LastExit {
                reason: last.failure(),
                message: replica_exit_message(last, status.health),
            }))
        }
        // The leader missed a backoff, so the recorded exit is no longer the latest.
        _ if status.restarts != old.restarts => None,
        _ => old.last_exit.clone(),
    }
}

fn begin_run(d: &mut ChangeBuilder<'_>, mut record: InstanceRecord, since: TimeMs) {
    super::pause::restart_lifetime(&mut record, d.now);
    record.state = InstanceState::Running;
    record.started = Some(since);
    record.finished = None;
    record.ready_since = None;
    record.next_restart = None;
    enter_state(d, record, "runs".to_owned());
}

fn exit(d: &mut ChangeBuilder<'_>, instance: &InstanceRecord, report: &RunReport, message: String) {
    let reason = report.failure();
    let state = match reason {
        None | Some(Reason::Cancelled) => InstanceState::Stopped,
        Some(_) => InstanceState::Failed,
    };
    end(
        d,
        instance,
        state,
        reason,
        with_file_loss(instance, reason, message),
    );
}

/// No command causes the replacement of a replica that its node ended, so the event has to warn.
fn with_file_loss(
    instance: &InstanceRecord,
    reason: Option<Reason>,
    mut message: String,
) -> String {
    if matches!(reason, Some(Reason::Lost | Reason::Cancelled))
        && instance.desired == DesiredState::Running
        && instance.has_own_files()
    {
        message.push_str("; replacing it discards its files outside volumes");
    }
    message
}

fn lose(d: &mut ChangeBuilder<'_>, instance: &InstanceRecord, why: &str) {
    let reason = Some(Reason::Lost);
    let message = with_file_loss(instance, reason, why.to_owned());
    end(d, instance, InstanceState::Failed, reason, message);
}

fn sandbox_exit_message(report: &RunReport) -> String {
    match report.failure() {
        None => "the sandbox exited".to_owned(),
        Some(Reason::Cancelled) => "all work on its node was stopped".to_owned(),
        Some(reason) => with_detail(format!("the sandbox failed: {reason}"), &report.detail),
    }
}

fn replica_exit_message(report: &RunReport, health: Health) -> String {
    if report.late_failure().is_some() {
        // The detail states the exit status before the cause and its fix.
        return report.detail.chars().take(2 * DETAIL_MAX).collect();
    }
    let summary = match (report.failure(), report.exit) {
        (None, _) => "exited with code 0".to_owned(),
        (Some(Reason::ExitCode), ExitStatus::Code(code)) => {
            format!("exited with code {}", exit_text(code))
        }
        (Some(Reason::Signal), ExitStatus::Signal(signal)) => {
            format!("killed by {}", signal_text(signal))
        }
        (Some(Reason::Timeout), _) if health == Health::Unhealthy => "stopped".to_owned(),
        (Some(Reason::Cancelled), _) => "stopped by its node".to_owned(),
        (Some(Reason::StartFailed), _) => "could not start".to_owned(),
        (Some(reason), _) => format!("failed: {reason}"),
    };
    with_detail(summary, &report.detail)
}

fn with_detail(mut summary: String, detail: &str) -> String {
    if !detail.is_empty() {
        summary.push_str(": ");
        summary.extend(detail.chars().take(DETAIL_MAX));
    }
    summary
}
