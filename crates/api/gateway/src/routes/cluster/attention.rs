//! Lists the work that needs attention. The rule is the same for every kind: the work has stopped
//! without being asked to, and only a person can continue it.

use prism_api::{AttentionItem, OverviewAgent, WorkType};
use prism_state::{ScheduleRecord, State};
use prism_types::{InstanceState, Name, ScheduleOutcome, TimeMs};

use crate::handler::api_request::ApiRequest;
use crate::routes::workloads;

/// Rows for each kind of work.
const SHOWN: usize = 5;

/// Returns what the caller may read. `agents` are the agents that need attention.
pub(crate) fn list(
    state: &State,
    request: &ApiRequest,
    agents: &[OverviewAgent],
    now: TimeMs,
) -> Vec<AttentionItem> {
    let visibility = request.visibility();
    let mut found = Vec::new();
    for &kind in WorkType::ALL {
        let item = |name: String, namespace: &Name, state: &str, message: String| AttentionItem {
            kind: kind.to_string(),
            name,
            namespace: namespace.clone(),
            state: state.to_owned(),
            message,
        };
        match kind {
            WorkType::Agent => found.extend(agents.iter().map(AttentionItem::from)),
            _ if !request.may_call(kind.list_op()) => {}
            WorkType::Workload => {
                let visible = state
                    .workloads()
                    .filter(|it| visibility.searches(&it.namespace));
                let halted = visible.filter_map(|it| {
                    let (status, message) = workloads::halt_of(state, it)?;
                    Some(item(
                        it.name.to_string(),
                        &it.namespace,
                        status.as_str(),
                        message,
                    ))
                });
                found.extend(halted.take(SHOWN));
            }
            // One that kept no files cannot be started again.
            WorkType::Sandbox => found.extend(
                state
                    .sandboxes()
                    .rev()
                    .filter(|it| it.state == InstanceState::Failed && it.is_kept())
                    .filter(|it| visibility.searches(&it.spec.namespace))
                    .map(|it| {
                        item(
                            it.id.to_string(),
                            &it.spec.namespace,
                            it.state.as_str(),
                            it.message.clone(),
                        )
                    })
                    .take(SHOWN),
            ),
            WorkType::Schedule => {
                let visible = state
                    .schedules()
                    .filter(|it| visibility.searches(&it.namespace));
                let halted = visible.filter_map(|it| {
                    let message = lasting_refusal(state, it, now)?;
                    Some(item(it.name.to_string(), &it.namespace, "REFUSED", message))
                });
                found.extend(halted.take(SHOWN));
            }
            // These retry or finish by themselves. A stack's services are workloads.
            WorkType::Job
            | WorkType::Sweep
            | WorkType::Pipeline
            | WorkType::Build
            | WorkType::Stack => {}
        }
    }
    found
}

/// Why the last run was refused, if the schedule's owner can no longer submit its job.
fn lasting_refusal(state: &State, schedule: &ScheduleRecord, now: TimeMs) -> Option<String> {
    let last = schedule.runs.last()?;
    if schedule.paused || schedule.owner.is_none() || last.outcome != ScheduleOutcome::Refused {
        return None;
    }
    let id = schedule.id.to_string();
    let owned = state.automation_of_others().find(|it| it.id == id)?;
    last.message
        .clone()
        .filter(|_| owned.is_orphaned(state, now))
}
