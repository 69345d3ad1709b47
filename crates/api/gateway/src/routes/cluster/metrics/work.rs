//! Gauges of jobs, tasks, sandboxes, workloads and agents, computed from the state at each scrape.

use std::fmt::Display;

use prism_state::{JobFilter, State};
use prism_telemetry::{Gauge, Registry, catalog};
use prism_types::{Health, InstanceState, RolloutPhase, TaskState};

use crate::app::App;
use crate::routes::agents::attention;

pub(super) fn collect(app: &App, state: &State, scrape: &Registry) {
    count_jobs(state, scrape);
    count_residence(state, scrape);
    let sandboxes = state.sandboxes().map(|sandbox| sandbox.state);
    count_states(scrape, &catalog::SANDBOXES, InstanceState::ALL, sandboxes);
    for agent_state in prism_agents::AgentState::ALL {
        scrape.set(
            &catalog::AGENTS,
            [agent_state.as_str()],
            state.agents().count(*agent_state) as f64,
        );
    }
    let agents = attention::count(app, state, |_| true);
    scrape.set(
        &catalog::AGENT_SAVES_BLOCKED,
        [],
        agents.blocked_saves as f64,
    );
    scrape.set(
        &catalog::AGENT_APPROVALS_PENDING,
        [],
        agents.pending_approvals as f64,
    );
    let phases = state.workloads().map(|workload| workload.rollout.phase);
    count_states(scrape, &catalog::WORKLOADS, RolloutPhase::ALL, phases);
    let instances = state.instances().filter(|instance| instance.is_workload());
    let states = instances.map(|instance| instance.state);
    count_states(
        scrape,
        &catalog::WORKLOAD_INSTANCES,
        InstanceState::ALL,
        states,
    );
    let unhealthy = state.instances().filter(|instance| {
        instance.is_workload()
            && instance.state == InstanceState::Running
            && instance.health == Health::Unhealthy
    });
    scrape.set(
        &catalog::WORKLOAD_INSTANCES_UNHEALTHY,
        [],
        unhealthy.count() as f64,
    );
}

fn count_jobs(state: &State, scrape: &Registry) {
    let tasks = state.task_totals();
    for task_state in TaskState::ALL {
        let count = tasks.get(task_state).copied().unwrap_or(0);
        scrape.set(&catalog::TASKS, [task_state.as_str()], count as f64);
    }
    let jobs = state.job_counts(&JobFilter::default());
    for (job_state, count) in jobs.into_iter().flatten() {
        scrape.set(&catalog::JOBS, [job_state.as_str()], count as f64);
    }
}

fn count_residence(state: &State, scrape: &Registry) {
    let agents = state.agents();
    for (kind, resident, total) in [
        (
            "job",
            state.resident_jobs().count(),
            state.job_count() as usize,
        ),
        ("agent", agents.resident().len(), agents.agent_count()),
    ] {
        let cold = total.saturating_sub(resident);
        scrape.set(&catalog::RESIDENT_RECORDS, [kind], resident as f64);
        scrape.set(&catalog::COLD_RECORDS, [kind], cold as f64);
    }
}

/// Sets a series for each of `all`, including the states that do not occur.
pub(super) fn count_states<S: Display + PartialEq>(
    scrape: &Registry,
    gauge: &Gauge<1>,
    all: &[S],
    found: impl Iterator<Item = S>,
) {
    let found: Vec<S> = found.collect();
    for state in all {
        let count = found.iter().filter(|other| *other == state).count();
        scrape.set(gauge, [state.to_string().as_str()], count as f64);
    }
}
