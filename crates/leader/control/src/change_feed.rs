//! Records the last commit that changed each resource type, by namespace. A reader keeps only a
//! position, so a slow reader needs no queue and the leader's cost does not grow with readers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;

use prism_agents::{AgentChange, Record, RecordKey};
use prism_state::{
    AccessChange, AgentStateChange, AppChange, Change, ClusterChange, InstanceChange, JobChange,
    ScheduleRecordChange, StackChange, State, Visibility, WorkloadRecordChange,
};
use prism_types::{JobId, Name, Noun};

use crate::Control;

#[derive(Default)]
pub(crate) struct ChangeFeed {
    position: u64,
    /// Changes without a known namespace reach every reader.
    last_change: BTreeMap<(Noun, Option<Name>), u64>,
}

impl ChangeFeed {
    pub(crate) fn record(&mut self, state: &State, changes: &[Change]) {
        let mut changed: BTreeSet<(Noun, Option<&Name>)> = BTreeSet::new();
        for change in changes {
            match change {
                // The record is gone, so its parent is unknown.
                Change::Instance(InstanceChange::Removed(_)) => {
                    changed.extend([(Noun::Sandboxes, None), (Noun::Workloads, None)]);
                }
                Change::Federation(_) => changed.extend([(Noun::Nodes, None), (Noun::Jobs, None)]),
                other => changed.extend(subject(state, other)),
            }
        }
        self.position += 1;
        for (noun, namespace) in &changed {
            self.last_change
                .insert((*noun, namespace.cloned()), self.position);
        }
        if changed.contains(&(Noun::Namespaces, None)) {
            self.last_change.retain(|(_, namespace), _| {
                namespace
                    .as_ref()
                    .is_none_or(|name| state.namespace(name).is_some())
            });
        }
    }
}

fn subject<'a>(state: &'a State, change: &'a Change) -> Option<(Noun, Option<&'a Name>)> {
    let of_job = |id: JobId| (Noun::Jobs, state.job(id).map(|job| &job.spec().namespace));
    Some(match change {
        Change::Job(JobChange::Added(record, _)) | Change::Job(JobChange::Put(record)) => {
            of_job(record.id)
        }
        Change::Job(JobChange::Block { job, .. })
        | Change::Job(JobChange::Spec(job, _))
        | Change::Job(JobChange::Sweep(job, _))
        | Change::Job(JobChange::Beam(job, ..)) => of_job(*job),
        Change::Pipeline(prism_state::PipelineChange::Put(run)) => {
            (Noun::Jobs, Some(&run.namespace))
        }
        Change::Pipeline(prism_state::PipelineChange::Removed(_)) => (Noun::Jobs, None),
        Change::Job(JobChange::Removed(_)) => (Noun::Jobs, None),
        Change::Cluster(ClusterChange::Node(_))
        | Change::Cluster(ClusterChange::NodeRemoved(_))
        | Change::Pool(_) => (Noun::Nodes, None),
        Change::Instance(InstanceChange::Put(record)) if record.is_sandbox() => {
            (Noun::Sandboxes, Some(&record.spec.namespace))
        }
        Change::Instance(InstanceChange::Put(record)) if record.parent.agent().is_some() => {
            (Noun::Agents, Some(&record.spec.namespace))
        }
        Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Key(key)))) => {
            (Noun::Agents, Some(&key.namespace))
        }
        Change::Agent(AgentStateChange::Table(AgentChange::Put(Record::Type(record)))) => {
            (Noun::Agents, Some(&record.namespace))
        }
        Change::Agent(AgentStateChange::Table(AgentChange::Remove(
            RecordKey::Key(namespace, _) | RecordKey::Type(namespace, _),
        ))) => (Noun::Agents, Some(namespace)),
        Change::Agent(AgentStateChange::Table(change)) => {
            let agent = state.agents().agent(change.key()?.agent()?);
            (Noun::Agents, agent.map(|agent| &agent.namespace))
        }
        Change::Instance(InstanceChange::Put(record)) => {
            (Noun::Workloads, Some(&record.spec.namespace))
        }
        Change::Workload(WorkloadRecordChange::Put(record)) => {
            (Noun::Workloads, Some(&record.namespace))
        }
        Change::Workload(WorkloadRecordChange::Removed(_)) => (Noun::Workloads, None),
        Change::App(AppChange::Put(record)) => (Noun::Workloads, Some(&record.namespace)),
        Change::App(AppChange::Removed(namespace, _)) => (Noun::Workloads, Some(namespace)),
        Change::Stack(StackChange::Put(record)) => (Noun::Workloads, Some(&record.namespace)),
        Change::Stack(StackChange::Removed(namespace, _)) => (Noun::Workloads, Some(namespace)),
        Change::Schedule(ScheduleRecordChange::Put(record)) => {
            (Noun::Schedules, Some(&record.namespace))
        }
        Change::Schedule(ScheduleRecordChange::Removed(_)) => (Noun::Schedules, None),
        Change::Access(AccessChange::Token(_)) | Change::Access(AccessChange::TokenRemoved(_)) => {
            (Noun::Tokens, None)
        }
        Change::Access(AccessChange::Namespace(_))
        | Change::Access(AccessChange::NamespaceRemoved(_)) => (Noun::Namespaces, None),
        Change::Cluster(ClusterChange::Event(event)) => (Noun::Events, event.namespace.as_ref()),
        Change::Build(prism_state::BuildChange::Put(record)) => {
            (Noun::Sandboxes, Some(&record.namespace))
        }
        Change::Volume(_) | Change::Backup(_) => (Noun::Volumes, None),
        _ => return None,
    })
}

impl Control {
    /// Returns the resource types that changed after `position`, and advances it. Start at 0.
    /// Sweeps and pipelines count as jobs, and stacks as workloads.
    pub fn changes_after(&self, position: &mut u64, visibility: &Visibility) -> BTreeSet<Noun> {
        let feed = self.change_feed();
        let seen = std::mem::replace(position, feed.position);
        let mut nouns = BTreeSet::new();
        for ((noun, namespace), changed) in &feed.last_change {
            if *changed > seen
                && namespace
                    .as_ref()
                    .is_none_or(|name| visibility.searches(name))
            {
                nouns.insert(*noun);
            }
        }
        nouns
    }

    pub(crate) fn change_feed(&self) -> MutexGuard<'_, ChangeFeed> {
        self.shared
            .change_feed
            .lock()
            .expect("no holder of this lock panics")
    }
}
