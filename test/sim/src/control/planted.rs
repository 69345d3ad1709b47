//! Planted bugs that corrupt the inputs or outputs of a round's decisions.

use prism_state::{
    Change, Command, InstanceChange, InstanceCommand, JobChange, JobCommand, Proposal, State,
};
use prism_types::{Millis, TimeMs};

use crate::bugs::Bug;
use crate::sim::Sim;

/// A node's silence as reported to the steps. [`Bug::LeaseNotAwaited`] exaggerates it.
pub(super) fn silence(sim: &Sim, actual: Millis) -> Millis {
    match sim.has_bug(Bug::LeaseNotAwaited) && actual >= Millis(7_000) {
        true => Millis(u64::MAX),
        false => actual,
    }
}

/// [`Bug::LateResultRecorded`]: attributes the results of old attempts to the current ones.
pub(super) fn with_current_attempts(state: &State, command: &Command) -> Option<Proposal> {
    let Command::Job(JobCommand::Finished { results, .. }) = command else {
        return None;
    };
    let mut results = results.clone();
    let mut node = None;
    for result in &mut results {
        let task = &mut result.task;
        let cell = state.job(task.job)?.cell(task.index)?;
        if let Some(no) = cell.placed_on().filter(|_| cell.attempt != task.attempt) {
            task.attempt = cell.attempt;
            node = state.node_id(no);
        }
    }
    let command = Command::Job(JobCommand::Finished {
        node: node?,
        results,
    });
    Some(command.into())
}

/// [`Bug::RecordedTwice`]: records the results of a repeated report again.
pub(super) fn duplicate_results(state: &State, command: &Command, now: TimeMs) -> Vec<Change> {
    let Command::Job(JobCommand::Finished { node, results }) = command else {
        return Vec::new();
    };
    let no = state.node(*node).map(|n| n.record().no);
    let each = results.iter().filter_map(|r| {
        let cell = state.job(r.task.job)?.cell(r.task.index)?;
        let again = cell.state.is_final() && cell.attempt == r.task.attempt;
        let record = prism_state::ResultRecord {
            index: r.task.index,
            attempt: r.task.attempt,
            node: no?,
            state: cell.state,
            reason: cell.reason,
            recorded: now,
            report: r.report.clone(),
            result: r.result.clone(),
            stderr_tail: r.stderr_tail.clone(),
            output: None,
        };
        again.then_some(Change::Job(JobChange::Results {
            job: r.task.job,
            block: r.task.index / prism_state::BLOCK,
            seq: 1_000_000 + r.task.index,
            records: vec![record],
        }))
    });
    each.collect()
}

/// [`Bug::ExtensionOverwrites`]: sets the lifetime without comparing it with the current one.
pub(super) fn as_overwrite(proposal: &Proposal, now: TimeMs) -> Option<Proposal> {
    let Command::Instance(InstanceCommand::ExtendSandbox { id, lifetime, .. }) = proposal.command
    else {
        return None;
    };
    let until = Some(now.after(lifetime));
    Some(Command::Instance(InstanceCommand::SetSandboxTimeout { id, until }).into())
}

/// [`Bug::StopEndsPause`]: lets the lifetime of a stopped sandbox continue.
pub(super) fn end_pauses(changes: &mut [Change], now: TimeMs) {
    for change in changes {
        if let Change::Instance(InstanceChange::Put(record)) = change
            && !record.is_paused()
            && let Some(pause) = record.pause.take()
        {
            record.expires = pause.lifetime_left.map(|left| now.after(left));
        }
    }
}
