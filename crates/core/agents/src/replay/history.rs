//! Selects the journal steps that a restarted agent is expected to request again during replay.
//!
//! Step names are paths. The part before the last `/` names the step's fiber, a branch of the program.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::{Millis, TimeMs};

use super::ReplayRule;
use crate::{AgentRecord, AgentTable, StepKind, StepRecord, StepState};

/// A recorded step that a replay should request.
#[derive(Debug)]
pub(super) struct ExpectedStep {
    pub step: Arc<StepRecord>,
    /// Whether the current program version recorded the step. If so, no new step may start until this one is replayed.
    pub strict: bool,
    /// Whether it marks the end of the history.
    pub last: bool,
    /// An estimate of the time that the program spent outside steps before it.
    pub lead_time: Millis,
}

/// Splits a name into its fiber and its last segment.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or(("", name))
}

/// Returns the local steps whose bodies contain the named step. Such a body may take a different
/// path on each attempt, and a replay skips it.
pub(crate) fn enclosing_steps<'a>(
    table: &'a AgentTable,
    agent: &'a AgentRecord,
    name: &'a str,
) -> impl Iterator<Item = &'a Arc<StepRecord>> {
    name.match_indices('/')
        .filter_map(move |(at, _)| table.step(agent.id, &name[..at]))
        .filter(|step| step.kind.is_local())
}

fn is_expected(table: &AgentTable, agent: &AgentRecord, step: &StepRecord) -> bool {
    let (mark, fiber) = (step.replay, split(&step.name).0);
    let applies = match mark.rule {
        ReplayRule::Required => true,
        // An older server resets the current epoch when it rewrites the agent.
        ReplayRule::Undeclared => mark.epoch < agent.epochs.current,
        ReplayRule::Skippable | ReplayRule::Waived => false,
    };
    // An operator who allows another attempt may also have fixed the step's arguments.
    let resumed = step.state == StepState::Retrying && step.used_attempts == 0;
    let stash = table.stash(agent.id, fiber);
    applies
        && !resumed
        && !mark.is_waived(agent.epochs)
        && step.state != StepState::Cancelled
        && stash.is_none_or(|stash| stash.number == step.stash)
        && enclosing_steps(table, agent, &step.name).next().is_none()
        && !table.is_below_withdrawn(agent.id, &step.name)
}

/// Returns the steps that the replay should request, ordered by start time.
pub(super) fn expected_steps(table: &AgentTable, agent: &AgentRecord) -> Vec<ExpectedStep> {
    let epochs = agent.epochs;
    // The code of an external agent can change without an upgrade.
    let pinned = epochs.current > 0 && (!agent.external || epochs.version != 0);
    let steps = table.steps(agent.id);
    let mut steps = Vec::from_iter(steps.filter(|step| is_expected(table, agent, step)));
    steps.sort_by_key(|step| (step.started, step.sequence.unwrap_or(u64::MAX)));
    let origin = steps.first().map_or(TimeMs(0), |step| step.started);
    let (mut busy_until, mut fibers) = (origin, BTreeMap::new());
    let mut expected = Vec::with_capacity(steps.len());
    for (index, &step) in steps.iter().enumerate() {
        let finished = step.finished.unwrap_or(TimeMs(u64::MAX));
        let previous = fibers.insert(split(&step.name).0, finished);
        // If another step was still open, this one belongs to a parallel branch of unknown age.
        let since = [previous, Some(busy_until)]
            .into_iter()
            .flatten()
            .find(|at| *at <= step.started);
        busy_until = busy_until.max(finished);
        let unread = step.kind == StepKind::Receive && (step.is_open() || step.undelivered);
        expected.push(ExpectedStep {
            step: step.clone(),
            strict: pinned && step.replay.epoch == epochs.current,
            last: unread || index + 1 == steps.len(),
            lead_time: step.started.since(since.unwrap_or(origin)),
        });
    }
    expected
}
