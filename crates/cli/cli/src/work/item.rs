//! The fields that all kinds of work have in common.

use prism_api::agent::AgentView;
use prism_api::{
    BuildView, JobKind, JobView, PipelineView, SandboxView, ScheduleView, StackView, SweepSummary,
    TaskCounts, WorkType, WorkloadView,
};
use prism_types::TimeMs;
use serde::Serialize;
use serde_json::Value;

use crate::exit::Failure;
use crate::output::human;
use crate::server::typed;
use crate::verb::job::state_label;
use crate::verb::pipeline::show;

/// A row of `prismctl ls`.
#[derive(Clone, Debug, Serialize)]
pub(super) struct WorkItem {
    pub(super) kind: WorkType,
    /// The ID, if the work has no name.
    pub(super) name: String,
    /// Stacks have none.
    pub(super) id: Option<String>,
    pub(super) namespace: String,
    pub(super) status: String,
    /// False once the work has finished.
    pub(super) active: bool,
    pub(super) created: TimeMs,
    /// Progress or placement, for people to read.
    pub(super) detail: String,
}

fn progress(counts: &TaskCounts) -> String {
    format!("{}/{} done", counts.completed + counts.failed, counts.total)
}

fn placement(node: Option<String>) -> String {
    node.map(|node| format!("on {node}")).unwrap_or_default()
}

fn on_cluster(cluster: Option<String>, unknown_since: Option<TimeMs>) -> String {
    human::cluster(cluster, unknown_since)
        .map(|name| format!(" on cluster {name}"))
        .unwrap_or_default()
}

/// Creates an item from a view that has the usual names for the common fields.
macro_rules! item {
    ($kind:expr, $view:ident, $id:expr, $status:expr, $active:expr, $detail:expr) => {
        WorkItem {
            kind: $kind,
            id: $id,
            status: $status.to_string(),
            active: $active,
            name: $view.name.to_string(),
            namespace: $view.namespace.to_string(),
            created: $view.created,
            detail: $detail,
        }
    };
}

impl WorkItem {
    /// Reads an item of the kind's list. The job list also holds sweeps.
    pub(super) fn read(kind: WorkType, view: &Value) -> Result<Self, Failure> {
        let id = view["id"].as_str().map(str::to_owned);
        Ok(match kind {
            WorkType::Job => {
                let it: JobView = typed(view)?;
                let kind = match it.kind {
                    JobKind::Sweep => WorkType::Sweep,
                    _ => kind,
                };
                let (status, active) = (state_label(it.status, it.paused), !it.status.is_final());
                item!(kind, it, id, status, active, progress(&it.counts))
            }
            WorkType::Sweep => {
                let it: SweepSummary = typed(view)?;
                let (status, active) = (state_label(it.status, it.paused), !it.status.is_final());
                item!(kind, it, id, status, active, progress(&it.counts))
            }
            WorkType::Pipeline => {
                let it: PipelineView = typed(view)?;
                let (status, active) = (show::status(&it, view), !it.status.is_final());
                let detail = format!("{} stages done", show::stages_done(&it));
                item!(kind, it, id, status, active, detail)
            }
            WorkType::Schedule => {
                let it: ScheduleView = typed(view)?;
                let status = if it.paused { "PAUSED" } else { "ACTIVE" };
                let next = it.next_run.map(human::timestamp);
                let detail = next.map(|at| format!("next run at {at}"));
                item!(kind, it, id, status, true, detail.unwrap_or_default())
            }
            WorkType::Workload => {
                let it: WorkloadView = typed(view)?;
                let detail = format!("{}/{} ready", it.ready, it.replicas)
                    + &on_cluster(it.cluster, it.unknown_since);
                item!(kind, it, id, it.status, true, detail)
            }
            WorkType::Stack => {
                let it: StackView = typed(view)?;
                let detail = format!("{}/{} services ready", it.services_ready, it.services.len())
                    + &on_cluster(it.cluster, it.unknown_since);
                item!(kind, it, None, it.status, true, detail)
            }
            WorkType::Build => {
                let it: BuildView = typed(view)?;
                let active = !it.status.is_final();
                item!(kind, it, id, it.status, active, placement(it.node))
            }
            WorkType::Agent => {
                let it: AgentView = typed(view)?;
                let active = !it.state.is_finished();
                item!(
                    kind,
                    it,
                    id,
                    it.state,
                    active,
                    human::plural(it.steps, "step")
                )
            }
            WorkType::Sandbox => Self::of_sandbox(typed(view)?),
        })
    }

    fn of_sandbox(it: SandboxView) -> Self {
        Self {
            kind: WorkType::Sandbox,
            status: it.shown_status().to_owned(),
            active: !it.status.is_final(),
            name: it.name.unwrap_or_else(|| it.id.to_string()),
            id: Some(it.id.to_string()),
            namespace: it.namespace,
            created: it.created,
            detail: placement(it.node),
        }
    }
}
