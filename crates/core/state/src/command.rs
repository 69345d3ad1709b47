//! Commands for the state machine. The proposer supplies ids, seeds and times, and only the control loop passes
//! commands to `decide`.

use crate::area::AreaCommand;
use crate::{
    AccessCommand, AgentStateCommand, ClusterCommand, FederationCommand, InstanceCommand,
    JobCommand, PoolCommand, ScheduleCommand, StackCommand, TemplateCommand, VolumeCommand,
    WorkloadCommand,
};

/// A request to change the cluster state.
#[derive(Clone, Debug)]
pub enum Command {
    /// Jobs.
    Job(JobCommand),
    /// Instances.
    Instance(InstanceCommand),
    /// Workloads.
    Workload(WorkloadCommand),
    /// Stacks.
    Stack(StackCommand),
    /// Templates.
    Template(TemplateCommand),
    /// Schedules.
    Schedule(ScheduleCommand),
    /// Agents.
    Agent(AgentStateCommand),
    /// Pools.
    Pool(PoolCommand),
    /// Other clusters.
    Federation(FederationCommand),
    /// Volumes.
    Volume(VolumeCommand),
    /// Namespaces, tokens, secrets and webhooks.
    Access(AccessCommand),
    /// Nodes, members and the whole cluster.
    Cluster(ClusterCommand),
}

impl Command {
    pub(crate) fn of_area(&self) -> &dyn AreaCommand {
        match self {
            Self::Job(command) => command,
            Self::Instance(command) => command,
            Self::Workload(command) => command,
            Self::Stack(command) => command,
            Self::Template(command) => command,
            Self::Schedule(command) => command,
            Self::Agent(command) => command,
            Self::Pool(command) => command,
            Self::Federation(command) => command,
            Self::Volume(command) => command,
            Self::Access(command) => command,
            Self::Cluster(command) => command,
        }
    }
}
