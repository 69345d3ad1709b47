//! The kinds of work that users start.

use crate::Op;

words! {
    /// A kind of work. Its word is also its event family.
    pub enum WorkType {
        /// Tasks that run to completion.
        Job = "job",
        /// A parameter search.
        Sweep = "sweep",
        /// Jobs and sweeps that run in stages.
        Pipeline = "pipeline",
        /// A recurring job.
        Schedule = "schedule",
        /// A long-running service.
        Workload = "workload",
        /// The services of a Compose file.
        Stack = "stack",
        /// An image build.
        Build = "build",
        /// An isolated environment for commands.
        Sandbox = "sandbox",
        /// A durable program.
        Agent = "agent",
    }
}

impl WorkType {
    /// The kind with this singular name.
    pub fn named(word: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == word)
    }

    /// The operation that lists work of this kind.
    pub const fn list_op(self) -> Op {
        match self {
            Self::Job => Op::JobList,
            Self::Sweep => Op::SweepList,
            Self::Pipeline => Op::PipelineList,
            Self::Schedule => Op::ScheduleList,
            Self::Workload => Op::WorkloadList,
            Self::Stack => Op::StackList,
            Self::Build => Op::BuildList,
            Self::Sandbox => Op::SandboxList,
            Self::Agent => Op::AgentList,
        }
    }

    /// The plural name, as in the paths of the API and the dashboard.
    pub fn plural(self) -> &'static str {
        crate::Route::of(self.list_op())
            .path
            .trim_start_matches("/api/v1/")
    }
}
