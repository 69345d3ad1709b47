//! Decides when each kind of work needs attention.

use std::collections::BTreeSet;

use prism_api::{AttentionItem, WorkType};
use prism_state::{JobFilter, ScheduleRecord, State, Visibility};
use prism_types::{InstanceState, JobState, Millis, Name, Reason, ScheduleOutcome, TimeMs};

use super::{Attention, item};
use crate::routes::workloads;

/// A failed build or pipeline run cannot be dismissed, so it is listed for only this long.
const FAILURE_LISTED_FOR: Millis = Millis(7 * Millis::DAY.0);

type NamespaceFilter<'a> = &'a dyn Fn(&Name) -> bool;

impl Attention {
    pub(super) fn add_workloads(&mut self, state: &State, is_visible: NamespaceFilter<'_>) {
        let visible = state.workloads().filter(|it| is_visible(&it.namespace));
        let failing = visible.filter_map(|it| Some((it, workloads::problem_of(state, it)?)));
        self.add(
            WorkType::Workload.as_str(),
            failing,
            |(it, (status, cause))| item(&it.name, Some(&it.namespace), status, cause()),
        );
    }

    /// A sandbox that kept no files cannot be started again.
    pub(super) fn add_sandboxes(&mut self, state: &State, is_visible: NamespaceFilter<'_>) {
        let failed = state.sandboxes().rev().filter(|it| {
            it.state == InstanceState::Failed && it.is_kept() && is_visible(&it.spec.namespace)
        });
        self.add(WorkType::Sandbox.as_str(), failed, |it| {
            let (id, namespace) = (it.id.to_string(), Some(&it.spec.namespace));
            let name = it.spec.name.as_ref().map_or(id.as_str(), Name::as_str);
            AttentionItem {
                id: Some(id.clone()),
                ..item(name, namespace, it.state.as_str(), it.message.clone())
            }
        });
    }

    pub(super) fn add_schedules(&mut self, state: &State, is_visible: NamespaceFilter<'_>) {
        let active = state
            .schedules()
            .filter(|it| !it.paused && is_visible(&it.namespace));
        let failing = active.filter_map(|it| Some((it, last_failure(state, it)?)));
        self.add(
            WorkType::Schedule.as_str(),
            failing,
            |(it, (status, cause))| item(&it.name, Some(&it.namespace), status, cause),
        );
    }

    /// Lists the latest build of each image.
    pub(super) fn add_builds(
        &mut self,
        state: &State,
        is_visible: NamespaceFilter<'_>,
        now: TimeMs,
    ) {
        let mut seen = BTreeSet::new();
        let latest = state
            .builds()
            .rev()
            .filter(|it| is_visible(&it.namespace) && seen.insert((&it.namespace, &it.name)));
        let failed = latest.filter_map(|it| {
            let error = it.error.as_ref().filter(|_| is_recent(it.finished, now))?;
            (error.reason != Reason::Cancelled).then_some((it, error))
        });
        self.add(WorkType::Build.as_str(), failed, |(it, error)| {
            AttentionItem {
                id: Some(it.id.to_string()),
                ..item(
                    it.short_name(),
                    Some(&it.namespace),
                    "FAILED",
                    error.message.clone(),
                )
            }
        });
    }

    /// Lists the latest run of each pipeline.
    pub(super) fn add_pipelines(
        &mut self,
        state: &State,
        is_visible: NamespaceFilter<'_>,
        now: TimeMs,
    ) {
        let mut seen = BTreeSet::new();
        let latest = state
            .pipeline_runs()
            .filter(|it| is_visible(&it.namespace) && seen.insert((&it.namespace, &it.name)));
        let failed = latest.filter(|it| has_failed(it.state) && is_recent(it.finished, now));
        self.add(WorkType::Pipeline.as_str(), failed, |it| AttentionItem {
            id: Some(it.id.to_string()),
            ..item(
                &it.name,
                Some(&it.namespace),
                it.state.as_str(),
                it.message.clone(),
            )
        });
    }

    pub(super) fn add_agent_types(&mut self, state: &State, is_visible: NamespaceFilter<'_>) {
        let types = state.agents().types();
        let visible = types.filter(|it| !it.deleting && is_visible(&it.namespace));
        let halted = visible.filter_map(|it| Some((it, it.rollout.halt.as_ref()?)));
        self.add(AttentionItem::AGENT_TYPE, halted, |(it, halt)| {
            item(
                &it.name,
                Some(&it.namespace),
                "HALTED",
                halt.message.to_string(),
            )
        });
    }
}

fn has_failed(state: JobState) -> bool {
    matches!(state, JobState::Failed | JobState::PartiallyCompleted)
}

fn is_recent(finished: Option<TimeMs>, now: TimeMs) -> bool {
    finished.is_some_and(|at| now.since(at) < FAILURE_LISTED_FOR)
}

/// The state and the cause, if the last run with an outcome failed since the schedule was changed.
fn last_failure(state: &State, schedule: &ScheduleRecord) -> Option<(&'static str, String)> {
    let filter = JobFilter {
        visibility: Visibility::of(&schedule.namespace),
        ..JobFilter::default()
    };
    let runs = schedule.runs.iter().rev();
    for run in runs.take_while(|run| run.due >= schedule.updated) {
        if run.outcome == ScheduleOutcome::Refused {
            return Some(("REFUSED", run.message.clone().unwrap_or_default()));
        }
        let Some(id) = run.job else { continue };
        // The index has the summary, so a cold job is not decoded.
        let job = state.matching_jobs(&filter, id..=id).next()?;
        if job.state.is_final() {
            let cause = format!(
                "{} of {} tasks failed in the last run",
                job.failed, job.tasks
            );
            return has_failed(job.state).then_some(("FAILED", cause));
        }
    }
    None
}
