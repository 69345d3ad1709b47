//! Names the subjects of events as `KIND/NAME`.

use prism_agents::{AgentChange, Record};
use prism_spec::JobSpec;

use crate::{
    AgentStateChange, Change, FederationChange, InstanceChange, InstanceRecord, JobChange,
    ScheduleRecordChange, SentKind, SentService, State, Subject, WorkloadRecordChange,
};

fn job_name(spec: &JobSpec) -> String {
    let kind = spec.sweep().map_or("job", |_| "sweep");
    format!("{kind}/{}", spec.name)
}

fn sandbox_name(record: &InstanceRecord) -> String {
    match &record.spec.name {
        Some(name) => format!("sandbox/{name}"),
        None => format!("sandbox/{}", record.id),
    }
}

fn sent_name(sent: &SentService) -> String {
    match sent.kind {
        SentKind::Workload => format!("workload/{}", sent.name),
        SentKind::Stack => format!("stack/{}", sent.name),
    }
}

impl State {
    /// The `KIND/NAME` of existing work or of a node, such as `job/train.7` for a task.
    pub fn subject_name(&self, subject: &Subject) -> Option<String> {
        Some(match subject {
            Subject::Job(id) => job_name(self.job(*id)?.spec()),
            Subject::Task(id, index) => format!("{}.{index}", job_name(self.job(*id)?.spec())),
            Subject::Sandbox(id) => sandbox_name(self.sandbox(*id)?),
            Subject::Workload(id) => match self.workload(*id) {
                Some(workload) => format!("workload/{}", workload.name),
                None => sent_name(self.sent_service(*id)?),
            },
            Subject::Schedule(id) => format!("schedule/{}", self.schedule(*id)?.name),
            Subject::Pipeline(id) => format!("pipeline/{}", self.pipeline_run(*id)?.name),
            Subject::Agent(id) => format!("agent/{}", self.agents().agent(*id)?.name),
            Subject::Node(id) => format!("node/{}", self.node(*id)?.record().name),
            Subject::Cluster | Subject::Namespace(_) | Subject::Token(_) => return None,
        })
    }
}

/// Names a subject that `changes` create.
pub(super) fn of_created(subject: &Subject, changes: &[Change]) -> Option<String> {
    if matches!(
        subject,
        Subject::Cluster | Subject::Namespace(_) | Subject::Token(_)
    ) {
        return None;
    }
    changes.iter().find_map(|change| match (subject, change) {
        (Subject::Job(id), Change::Job(JobChange::Added(it, spec))) if it.id == *id => {
            Some(job_name(spec))
        }
        (Subject::Sandbox(id), Change::Instance(InstanceChange::Put(it))) if it.id == *id => {
            Some(sandbox_name(it))
        }
        (Subject::Workload(id), Change::Workload(WorkloadRecordChange::Put(it)))
            if it.id == *id =>
        {
            Some(format!("workload/{}", it.name))
        }
        (Subject::Schedule(id), Change::Schedule(ScheduleRecordChange::Put(it)))
            if it.id == *id =>
        {
            Some(format!("schedule/{}", it.name))
        }
        (Subject::Pipeline(id), Change::Pipeline(crate::PipelineChange::Put(it)))
            if it.id == *id =>
        {
            Some(format!("pipeline/{}", it.name))
        }
        (Subject::Workload(id), Change::Federation(FederationChange::Service(it)))
            if it.id == *id =>
        {
            Some(sent_name(it))
        }
        (
            Subject::Agent(id),
            Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Agent(it)))),
        ) if it.id == *id => Some(format!("agent/{}", it.name)),
        _ => None,
    })
}
