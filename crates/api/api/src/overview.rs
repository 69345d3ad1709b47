//! API types for the cluster overview and its time series.

use prism_types::{JobId, JobState, Name, TimeMs};

use crate::{NodeCounts, TaskCounts, WorkType};

/// The values of the overview's `window` parameter. The first is the default.
pub const OVERVIEW_WINDOWS: &[&str] = &["15m", "6h", "7d"];

/// The default of the overview's `attention_limit` parameter.
pub const ATTENTION_LIMIT_DEFAULT: u32 = 5;
/// The maximum of that parameter.
pub const ATTENTION_LIMIT_MAX: u32 = 100;

/// The `kind` filter for the events that clients show beside the overview.
pub fn overview_event_kinds() -> String {
    let work = WorkType::ALL.iter().map(|kind| kind.as_str());
    Vec::from_iter(work.chain(["task", "instance", "node", "condition"])).join(",")
}

wire! {
    /// Amounts of one resource on the nodes that are not offline.
    pub struct ResourceUse {
        /// The schedulable amount.
        pub capacity: f64,
        /// The amount allocated to work.
        pub allocated: f64,
        /// Measured use of the hosts, including other programs; `null` if not measured.
        pub used: Option<f64>,
    }

    /// Resource levels of the whole cluster.
    pub struct ClusterUse {
        /// Number of CPUs.
        pub cpu: ResourceUse,
        /// Memory in bytes.
        pub memory: ResourceUse,
        /// Number of GPUs.
        pub gpu: ResourceUse,
    }

    /// Percentiles of a duration, rounded down by at most 7%.
    pub struct Percentiles {
        /// Median in milliseconds.
        pub p50_ms: u64,
        /// 99th percentile in milliseconds.
        pub p99_ms: u64,
    }

    /// Throughput and latency in a period.
    pub struct Throughput {
        /// Number of tasks that completed.
        pub completed: u64,
        /// Number of tasks that failed with no retries left.
        pub failed: u64,
        /// Run time of those tasks; `null` if there were none.
        pub run_time: Option<Percentiles>,
        /// Time from submission to first placement, for jobs without `after`; `null` if none started.
        pub queue_time: Option<Percentiles>,
    }

    /// One interval of the overview's time series.
    pub struct OverviewPoint {
        /// Start of the interval.
        pub at: TimeMs,
        /// Length in milliseconds. The first and last intervals may be shorter than the others.
        pub length_ms: u64,
        /// Mean resource levels; `null` if the interval has no sample.
        pub resources: Option<ClusterUse>,
        /// Mean number of running tasks; `null` if the interval has no sample.
        pub running: Option<f64>,
        /// Mean number of queued, assigned and retrying tasks; `null` if the interval has no sample.
        pub waiting: Option<f64>,
        /// Throughput and latency in the interval.
        pub throughput: Throughput,
    }

    /// The progress of a job or sweep.
    pub struct OverviewJob {
        /// Unique ID.
        pub id: JobId,
        /// Job name.
        pub name: Name,
        /// Namespace.
        pub namespace: Name,
        /// Whether the job is a sweep.
        pub sweep: bool,
        /// Job state.
        pub status: JobState,
        /// Tasks by state.
        pub counts: TaskCounts,
    }

    /// A set of jobs and sweeps.
    pub struct OverviewJobs {
        /// Number of jobs.
        pub total: u64,
        /// The tasks of all these jobs, by state.
        pub tasks: TaskCounts,
        /// The five newest that the caller may read.
        pub newest: Vec<OverviewJob>,
    }

    /// The amount of one kind of work.
    pub struct WorkCount {
        /// The kind, such as `stack`.
        pub kind: String,
        /// Number of resources, including finished ones that are retained.
        pub total: u64,
        /// Number that have not finished; `null` for kinds without this count.
        pub active: Option<u64>,
    }

    /// Workloads by health.
    pub struct WorkloadCounts {
        /// All workloads.
        pub total: u64,
        /// Workloads in state `DEGRADED`.
        pub degraded: u64,
        /// Workloads in state `FAILED`.
        pub failed: u64,
    }

    /// Agents, and how many need attention.
    #[derive(Default)]
    pub struct AgentCounts {
        /// All agents, including finished ones.
        pub total: u64,
        /// Agents in state `PARKED`.
        pub parked: u64,
        /// Approvals that wait for an answer.
        pub pending_approvals: u64,
        /// Agents that wait because the servers cannot store their data.
        pub blocked_saves: u64,
    }

    /// Something that has failed or stopped, and waits for a person.
    pub struct AttentionItem {
        /// A kind of work such as `workload`, or `agent_type`, `node` or `condition`.
        pub kind: String,
        /// The name. For a condition, its kind and subject.
        pub name: String,
        /// The ID, for the kinds whose names repeat: pipelines, builds and sandboxes.
        pub id: Option<String>,
        /// Namespace; `null` for a problem of the cluster.
        pub namespace: Option<Name>,
        /// The state, in the terms of its kind.
        pub state: String,
        /// The cause.
        pub message: String,
    }

    /// How many items of one kind need attention.
    pub struct AttentionTotal {
        /// The `kind` of the items.
        pub kind: String,
        /// Their number, including those that are not listed.
        pub total: u64,
    }

    /// An agent that is parked, has failed, reached its budget, waits for an approval or cannot save.
    pub struct OverviewAgent {
        /// Agent name.
        pub name: String,
        /// Namespace.
        pub namespace: Name,
        /// Agent state.
        pub state: crate::agent::AgentState,
        /// Why it needs attention.
        pub message: String,
    }

    /// The cluster's state and recent activity. Nodes and resources cover the whole cluster; work
    /// covers the selected namespaces.
    pub struct Overview {
        /// The server's clock.
        pub now: TimeMs,
        /// Length of the requested window in milliseconds.
        pub window_ms: u64,
        /// Nodes by state.
        pub nodes: NodeCounts,
        /// Current resource levels.
        pub resources: ClusterUse,
        /// Active jobs.
        pub active: OverviewJobs,
        /// Retained jobs with failed tasks that are active or finished within the window.
        pub failing: OverviewJobs,
        /// Workloads by health.
        pub workloads: WorkloadCounts,
        /// Number of active sandboxes.
        pub sandboxes: u64,
        /// Counts for every kind of work. Absent from older servers.
        pub work: Option<Vec<WorkCount>>,
        /// Agent counts. Absent from older servers.
        pub agents: Option<AgentCounts>,
        /// What needs attention and the caller may read, up to `attention_limit` for each kind, and for each problem of agents. Absent from older servers.
        pub needs_attention: Option<Vec<AttentionItem>>,
        /// The totals of `needs_attention`, for the kinds that have items. Absent from older servers.
        pub attention_totals: Option<Vec<AttentionTotal>>,
        /// Up to `attention_limit` each of blocked saves, parked agents, other stopped agents and approvals, if the caller may read agents.
        #[serde(default)]
        pub agents_needing_attention: Vec<OverviewAgent>,
        /// Totals of the series, including jobs that were removed since.
        pub throughput: Throughput,
        /// Intervals, oldest first. The series restarts when the leader restarts or changes.
        pub series: Vec<OverviewPoint>,
    }
}

impl AttentionItem {
    /// The `kind` of an agent type whose rollout has halted.
    pub const AGENT_TYPE: &str = "agent_type";
    /// The `kind` of an offline node.
    pub const NODE: &str = "node";
    /// The `kind` of a condition.
    pub const CONDITION: &str = "condition";
}

impl From<&OverviewAgent> for AttentionItem {
    fn from(agent: &OverviewAgent) -> Self {
        Self {
            kind: WorkType::Agent.to_string(),
            name: agent.name.clone(),
            id: None,
            namespace: Some(agent.namespace.clone()),
            state: agent.state.to_string(),
            message: agent.message.clone(),
        }
    }
}

impl Overview {
    /// The work that needs attention. An older server reports only agents.
    pub fn attention(&self) -> Vec<AttentionItem> {
        let agents = || {
            Vec::from_iter(
                self.agents_needing_attention
                    .iter()
                    .map(AttentionItem::from),
            )
        };
        self.needs_attention.clone().unwrap_or_else(agents)
    }

    /// The kinds of work that exist, except those that the caller shows in more detail.
    pub fn other_work(&self, shown: &[WorkType]) -> Vec<(WorkType, &WorkCount)> {
        self.work
            .iter()
            .flatten()
            .filter_map(|count| Some((WorkType::named(&count.kind)?, count)))
            .filter(|(kind, count)| count.total > 0 && !shown.contains(kind))
            .collect()
    }

    /// The start of the series, if it covers only part of the window.
    pub fn partial_since(&self) -> Option<TimeMs> {
        let start = self.series.first().map_or(self.now, |point| point.at);
        (self.now.since(start).0 < self.window_ms).then_some(start)
    }

    /// Number of queued, assigned and retrying tasks.
    pub fn waiting_tasks(&self) -> u64 {
        let tasks = &self.active.tasks;
        tasks.queued + tasks.assigned + tasks.retrying
    }
}

impl OverviewPoint {
    /// Converts a count to a rate. An interval counts as at least five seconds, so that one task
    /// in a new interval causes no spike.
    pub fn per_minute(&self, count: u64) -> f64 {
        count as f64 * 60_000.0 / self.length_ms.max(5_000) as f64
    }
}
