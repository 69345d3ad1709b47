//! The kinds of work and their routes.

use prism_api::Op;

use crate::call::ToolCall;
use crate::error::ToolResult;
use crate::parameter::ValueType::Choice;
use crate::parameter::{Parameter, required};
use crate::{ApiCall, ToolError};

pub(super) const ANY_KIND: Parameter = required(
    "kind",
    Choice(&["sandbox", "job", "sweep", "workload"]),
    "Kind of work",
);
pub(super) const BATCH_KIND: Parameter =
    required("kind", Choice(&["job", "sweep"]), "Kind of work");

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkKind {
    Sandbox,
    Job,
    Sweep,
    Workload,
}

pub(super) struct WorkRoutes {
    pub create: Op,
    pub list: Op,
    pub get: Op,
    pub delete: Op,
}

impl WorkKind {
    pub(super) fn of(call: &ToolCall) -> ToolResult<Self> {
        match call.text("kind") {
            "sandbox" => Ok(Self::Sandbox),
            "job" => Ok(Self::Job),
            "sweep" => Ok(Self::Sweep),
            "workload" => Ok(Self::Workload),
            other => Err(ToolError::new(format!("unknown kind `{other}`"))),
        }
    }

    pub(super) const fn routes(self) -> WorkRoutes {
        use Op::*;
        let (create, list, get, delete) = match self {
            Self::Sandbox => (SandboxCreate, SandboxList, SandboxGet, SandboxDelete),
            Self::Job => (JobSubmit, JobList, JobGet, JobRemove),
            Self::Sweep => (SweepSubmit, SweepList, SweepGet, SweepRemove),
            Self::Workload => (WorkloadApply, WorkloadList, WorkloadGet, WorkloadDelete),
        };
        WorkRoutes {
            create,
            list,
            get,
            delete,
        }
    }

    /// Omits a sweep's beams, which `get_results` returns in pages.
    pub(super) fn summarized(self, request: ApiCall) -> ApiCall {
        request.maybe("summary", (self == Self::Sweep).then_some(true))
    }

    /// Returns the state once it has settled or `wait_seconds` has passed.
    pub(super) async fn wait(self, call: &ToolCall, id: &str) -> ToolResult {
        let request = ApiCall::new(self.routes().get, &[id]).maybe("wait", call.remaining_wait());
        call.json(self.summarized(request)).await
    }
}
