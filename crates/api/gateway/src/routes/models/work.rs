//! Finds the job, sweep, sandbox, workload or agent that an ID names, and checks access to it.

use std::collections::BTreeSet;

use prism_api::{Op, WorkType};
use prism_spec::Attachments;
use prism_state::{AccessNeeds, State};
use prism_types::{AgentId, Id, InstanceId, JobId, Name, NodeId, Reason, WorkloadId};

use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::routes::workloads::revisions;

/// Work that can make model calls.
#[derive(Clone, Debug)]
pub(super) struct MeteredWork {
    pub id: Id,
    pub kind: WorkType,
    pub name: Option<String>,
    pub namespace: Name,
    pub has_model_apis: bool,
    /// The other cluster that runs it.
    cluster: Option<Name>,
}

/// The route whose right a token needs to see the calls and the budget of this kind of work.
const fn logs_op(kind: WorkType) -> Op {
    match kind {
        WorkType::Agent => Op::AgentLogs,
        WorkType::Sandbox | WorkType::Build => Op::SandboxLogs,
        WorkType::Workload | WorkType::Stack => Op::WorkloadLogs,
        WorkType::Job | WorkType::Sweep | WorkType::Schedule | WorkType::Pipeline => Op::JobLogs,
    }
}

/// Whether the token may read the logs of every kind of work.
pub(super) fn reads_all_kinds(request: &ApiRequest) -> bool {
    let mut kinds = WorkType::ALL.iter();
    kinds.all(|kind| request.may_call(logs_op(*kind)))
}

impl MeteredWork {
    pub(super) fn of(state: &State, id: Id) -> Option<Self> {
        let work = |kind, name, namespace: &Name, attached: Option<&Attachments>| Self {
            id,
            kind,
            name,
            namespace: namespace.clone(),
            has_model_apis: attached.is_some_and(|it| !it.model_apis.is_empty()),
            cluster: None,
        };
        if let Some(job) = state.job(JobId(id)) {
            let spec = job.spec();
            let kind = spec.sweep().map_or(WorkType::Job, |_| WorkType::Sweep);
            let name = Some(spec.name.to_string());
            return Some(Self {
                cluster: job.remote().map(|(_, run)| run.cluster.clone()),
                ..work(kind, name, &spec.namespace, Some(&spec.attached))
            });
        }
        if let Some(spec) = state.sandbox(InstanceId(id)).map(|it| &it.spec) {
            let (name, attached) = (spec.name.as_ref().map(Name::to_string), &spec.attached);
            return Some(work(
                WorkType::Sandbox,
                name,
                &spec.namespace,
                Some(attached),
            ));
        }
        if let Some(it) = state.workload(WorkloadId(id)) {
            let attached = state.workload_spec(it.id).map(|spec| &spec.attached);
            let name = Some(it.name.to_string());
            return Some(work(WorkType::Workload, name, &it.namespace, attached));
        }
        if let Some(it) = state.agents().agent(AgentId(id)) {
            let attached = state.agent_program(it).map(|it| &it.instance.attached);
            let name = Some(it.name.to_string());
            return Some(work(WorkType::Agent, name, &it.namespace, attached));
        }
        let sent = state.sent_service(WorkloadId(id))?;
        let name = Some(sent.name.to_string());
        Some(Self {
            cluster: Some(sent.cluster.clone()),
            ..work(WorkType::Workload, name, &sent.namespace, None)
        })
    }

    /// Finds work of this cluster. Work in a hidden namespace looks like missing work.
    pub(super) fn find(state: &State, request: &ApiRequest, text: &str) -> ApiResult<Self> {
        let found = text.parse().ok().and_then(|id| Self::of(state, id));
        let Some(work) = found.filter(|it| request.can_see(&it.namespace)) else {
            return Err(ApiError::not_found(format!(
                "no job, sweep, sandbox, workload or agent has the ID {:?}",
                &text[..text.floor_char_boundary(80)]
            )));
        };
        if !work.is_readable(request) {
            return Err(work.forbidden("read the logs of"));
        }
        match &work.cluster {
            None => Ok(work),
            Some(cluster) => Err(ApiError::new(
                Reason::WrongState,
                format!(
                    "{} {text} is on cluster {cluster}, which meters its model calls; send the request to that cluster",
                    work.kind
                ),
            )),
        }
    }

    pub(super) fn is_readable(&self, request: &ApiRequest) -> bool {
        request.can_see(&self.namespace) && request.may_call(logs_op(self.kind))
    }

    /// A budget decides whether work continues, so it needs the rights of resuming or scaling.
    pub(super) fn check_change(&self, state: &State, request: &ApiRequest) -> ApiResult<()> {
        let op = match self.kind {
            WorkType::Agent => Op::AgentResume,
            WorkType::Sandbox | WorkType::Build => Op::SandboxTimeout,
            WorkType::Workload | WorkType::Stack => Op::WorkloadScale,
            WorkType::Job | WorkType::Sweep | WorkType::Schedule | WorkType::Pipeline => {
                Op::JobResume
            }
        };
        if !request.may_call(op) {
            return Err(self.forbidden("change"));
        }
        if let Some(spec) = revisions::current_spec(state, WorkloadId(self.id)) {
            AccessNeeds::of_workload(&spec).check(state, request.rights(state))?;
        }
        Ok(())
    }

    fn forbidden(&self, action: &str) -> ApiError {
        let message = format!(
            "this request needs a token that may {action} {}",
            self.kind.plural()
        );
        ApiError::new(Reason::Forbidden, message)
    }

    /// The nodes that run the work, or that last ran a sandbox or agent.
    pub(super) fn current_nodes(&self, state: &State) -> BTreeSet<NodeId> {
        let job = state.job(JobId(self.id));
        let agent = state.agents().agent(AgentId(self.id));
        let numbers = job.into_iter().flat_map(|it| it.slots().keys().copied());
        let numbers = numbers.chain(agent.and_then(|it| it.last_node));
        let replicas = state.instances_of(WorkloadId(self.id));
        let instances = replicas
            .filter(|it| !state.is_former_instance(it))
            .chain(state.sandbox(InstanceId(self.id)));
        numbers
            .filter_map(|no| state.node_id(no))
            .chain(instances.filter_map(|it| it.node.or(it.disk_node)))
            .collect()
    }
}
