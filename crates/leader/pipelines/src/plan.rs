//! The planner: a pure function from a run's record and the facts about its jobs to a stage's next action.

use std::collections::BTreeMap;

use prism_gateway::resources::stage_cache::OutputsStatus;
use prism_state::{PipelineRun, StageRecord};
use prism_types::{JobId, JobState, StageState};

/// The facts about the jobs of a run. A removed job has no entry.
pub(crate) type RunFacts = BTreeMap<JobId, JobFacts>;

/// The facts about one job.
#[derive(Clone, Debug)]
pub(crate) struct JobFacts {
    pub state: JobState,
    pub has_running_tasks: bool,
    /// The jobs whose outputs this one reads.
    pub producers: Vec<JobId>,
    /// The producers that saved outputs on a node that is offline or removed.
    pub doubtful_producers: Vec<JobId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StageAction {
    /// Nothing, until the run or one of its jobs changes.
    Idle,
    /// Gather the facts again soon, because a node has not answered.
    AskAgain,
    /// Ask the cache, and submit or reuse a job.
    Start,
    /// Record the outcome of the stage's job.
    Settle,
    /// Repeat the stages that had these jobs.
    Recover(Vec<JobId>),
}

/// The stage's action if all outputs exist, and the jobs whose outputs must be checked first.
fn intent(run: &PipelineRun, stage: &StageRecord, facts: &RunFacts) -> (StageAction, Vec<JobId>) {
    if run.is_ready(stage) {
        let mut replaced = stage
            .earlier_jobs
            .iter()
            .filter_map(|it| facts.get(&it.job));
        if replaced.any(|job| !job.state.is_final()) {
            // The same tasks must not run twice at once.
            return (StageAction::Idle, Vec::new());
        }
        let inputs = stage.needs.iter().filter(|need| need.reads_outputs);
        let producers = inputs.filter_map(|need| run.stage(need.stage.as_str())?.job);
        return (StageAction::Start, producers.collect());
    }
    if stage.state != StageState::Running {
        return (StageAction::Idle, Vec::new());
    }
    let Some(job) = stage.job.and_then(|id| facts.get(&id)) else {
        return (StageAction::Settle, Vec::new());
    };
    let (action, suspects) = match job.state {
        JobState::Completed | JobState::Cancelled => (StageAction::Settle, &[][..]),
        JobState::Failed | JobState::PartiallyCompleted => {
            (StageAction::Settle, &job.producers[..])
        }
        // A running task has its inputs, and its node can run the other tasks too.
        JobState::Queued | JobState::Running if job.has_running_tasks => {
            (StageAction::Idle, &[][..])
        }
        JobState::Queued | JobState::Running => (StageAction::Idle, &job.doubtful_producers[..]),
    };
    match run.is_cancelled {
        true => (action, Vec::new()),
        false => (action, suspects.to_vec()),
    }
}

/// The jobs whose outputs [`next_action`] needs to know about.
pub(crate) fn outputs_to_check(
    run: &PipelineRun,
    stage: &StageRecord,
    facts: &RunFacts,
) -> Vec<JobId> {
    intent(run, stage, facts).1
}

/// Decides a stage's next action. A job that is missing from `outputs` counts as unknown.
pub(crate) fn next_action(
    run: &PipelineRun,
    stage: &StageRecord,
    facts: &RunFacts,
    outputs: &BTreeMap<JobId, OutputsStatus>,
) -> StageAction {
    let (action, producers) = intent(run, stage, facts);
    let has = |job: &JobId, status| outputs.get(job) == Some(&status);
    let lost = producers.iter().filter(|job| has(job, OutputsStatus::Lost));
    let lost = Vec::from_iter(lost.copied());
    if !lost.is_empty() {
        StageAction::Recover(lost)
    } else if producers.iter().all(|job| has(job, OutputsStatus::Present)) {
        action
    } else {
        StageAction::AskAgain
    }
}

#[cfg(test)]
mod tests;
