//! Commands for the state machine. The proposer supplies ids, seeds and times, and only the control loop passes
//! commands to `decide`.

use crate::area::{AreaCommand, area_enum};
use crate::{
    AccessCommand, AgentStateCommand, BackupCommand, ClusterCommand, FederationCommand,
    InstanceCommand, JobCommand, PoolCommand, ScheduleCommand, StackCommand, TemplateCommand,
    VolumeCommand, WorkloadCommand,
};

area_enum! {
    /// A request to change the cluster state.
    #[derive(Clone, Debug)]
    pub enum Command: AreaCommand {
        /// Jobs.
        Job(JobCommand),
        /// Instances.
        Instance(InstanceCommand),
        /// Workloads.
        Workload(WorkloadCommand),
        /// Stacks.
        Stack(StackCommand),
        /// Apps.
        App(crate::AppCommand),
        /// The usage ledger.
        Ledger(crate::LedgerCommand),
        /// Allowances.
        Allowance(crate::AllowanceCommand),
        /// Metered model calls.
        Model(crate::ModelCommand),
        /// Templates.
        Template(TemplateCommand),
        /// Built images.
        Image(crate::ImageCommand),
        /// Image builds.
        Build(crate::BuildCommand),
        /// Schedules.
        Schedule(ScheduleCommand),
        /// Runs of pipelines.
        Pipeline(crate::PipelineCommand),
        /// Agents.
        Agent(AgentStateCommand),
        /// Pools.
        Pool(PoolCommand),
        /// Other clusters.
        Federation(FederationCommand),
        /// Volumes.
        Volume(VolumeCommand),
        /// Backups, and operations on volumes.
        Backup(BackupCommand),
        /// Namespaces, tokens, secrets and webhooks.
        Access(AccessCommand),
        /// Nodes, members and the whole cluster.
        Cluster(ClusterCommand),
        /// Moving records out of memory.
        Cold(crate::ColdCommand),
    }
}
