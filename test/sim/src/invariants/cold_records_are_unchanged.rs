//! Invariant: cooling and warming change nothing that a reader can see. No record is lost or exists
//! twice, the indexes and totals match the records, and no timer of a cold agent is forgotten.

use prism_agents::{AgentRecord, AgentState};
use prism_state::{AccessChange, Change, Job, JobFilter, State};

use super::CheckResult;

/// A copy of the leader's state in which every record stays in memory.
#[derive(Debug)]
pub struct ResidentTwin(State);

impl ResidentTwin {
    /// Copies a new leader's state, and warms all its records.
    pub fn of(state: &State) -> Self {
        let jobs = state.jobs().map(|job| job.id().0);
        let ids = jobs.chain(state.agents().agents().map(|agent| agent.id.0));
        // Any change of a record would do. Only the moves that it causes are applied.
        let mut changes =
            Vec::from_iter(ids.map(|id| Change::Access(AccessChange::OwnerRemoved(id))));
        state.warm_changed(&mut changes);
        changes.retain(|change| matches!(change, Change::Cold(_)));
        let mut twin = state.clone();
        twin.apply(&changes);
        Self(twin)
    }

    /// Applies a round's changes, apart from its moves.
    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes.iter().filter(|it| !matches!(it, Change::Cold(_))) {
            self.0.apply(std::slice::from_ref(change));
        }
    }

    /// Compares the twin with the leader's state after the same rounds.
    pub fn check(&self, state: &State) -> CheckResult {
        let twin = &self.0;
        state.check_cold_jobs()?;
        state.check_cold_agents()?;
        same("the totals", totals(state), totals(twin))?;
        let jobs = |state| Vec::from_iter(State::jobs(state).map(|job| job_view(state, job)));
        same("the jobs", jobs(state), jobs(twin))?;
        let agents = |state| {
            let agents = State::agents(state).agents();
            Vec::from_iter(agents.map(|agent| agent_view(state, agent)))
        };
        same("the agents", agents(state), agents(twin))?;
        let (timer, due) = (state.agents().next_timer(), twin.agents().next_timer());
        if due.is_some_and(|due| timer.is_none_or(|timer| timer > due)) {
            return Err(format!(
                "an agent's timer is due at {due:?}, but the next tick is at {timer:?}"
            ));
        }
        state.cold_fault().map_or(Ok(()), |it| Err(it.to_string()))
    }
}

fn same<T: PartialEq + std::fmt::Debug>(subject: &str, found: T, expected: T) -> CheckResult {
    match found == expected {
        true => Ok(()),
        false => Err(format!(
            "{subject} are {found:?}, but without cooling they are {expected:?}"
        )),
    }
}

fn totals(state: &State) -> impl PartialEq + std::fmt::Debug + use<> {
    let table = state.agents();
    let by_state = Vec::from_iter(AgentState::ALL.iter().map(|it| table.count(*it)));
    let agents = (table.agent_count(), by_state);
    (state.job_count(), state.task_totals(), agents)
}

fn job_view<'a>(state: &'a State, job: &'a Job) -> impl PartialEq + std::fmt::Debug + 'a {
    let filter = JobFilter {
        name: Some(job.spec().name.to_string()),
        ..JobFilter::default()
    };
    let namesakes = Vec::from_iter(state.matching_jobs(&filter, ..).map(|it| it.id));
    let cells = Vec::from_iter(job.cells(0));
    (job.record(), job.spec(), job.counts(), cells, namesakes)
}

fn agent_view<'a>(
    state: &'a State,
    agent: &'a AgentRecord,
) -> impl PartialEq + std::fmt::Debug + 'a {
    let (table, id) = (state.agents(), agent.id);
    (
        agent,
        table.named(&agent.namespace, &agent.name).map(|it| it.id),
        Vec::from_iter(table.children(id).map(|child| child.id)),
        Vec::from_iter(table.steps(id)),
        Vec::from_iter(table.stashes(id)),
        Vec::from_iter(table.messages(id)),
    )
}
