//! Tracks the free capacity of nodes during one scheduling round. Nodes are indexed by free CPU, so
//! full ones are skipped, and only a sample of a large cluster is scored. Without queued jobs,
//! nodes are loaded on demand.
//!
//! Waiting work can *claim* a node, which reserves the node's capacity for that work as it becomes free.

use std::collections::BTreeMap;

use prism_spec::{InstanceSpec, PlacementRules};
use prism_state::{
    DrainStage, FirstRun, Job, Node, NodeMismatch, NodeRecord, PoolDemand, Preemption, State,
    WorkloadSlot, infeasible_reason, instance_mismatch,
};
use prism_types::{
    FailureCause, JobId, MilliGpu, Name, NodeId, NodeNo, PublishedPort, Resources, TimeMs,
};

use crate::claims::Claimant;
use crate::mixed_gpus::MixedGpus;
use crate::score::crowds_gpus;
use crate::{Config, NodeView, Score, Weights, borrowed};

/// A node's state during a scheduling round.
pub(crate) struct CandidateNode<'a> {
    pub node: &'a Node,
    pub view: NodeView,
    pub free: Resources,
    /// Number of assigned tasks, including those of this round.
    pub tasks: u32,
    /// Number of concurrency slots, including those of this round.
    pub task_slots: u32,
    /// The work for which capacity is reserved as it becomes free.
    pub claimed: Option<Claimant>,
    /// Whether the claimant is waiting for preempted tasks to stop.
    pub is_preempting: bool,
    /// Ports assigned in this round.
    pub ports: Vec<PublishedPort>,
    /// Space in storage pools assigned in this round.
    pub disks: PoolDemand,
    /// A higher-priority job that will use this node if a task here finishes before one on its
    /// claimed node. No tasks may be queued here meanwhile.
    pub awaited_by: Option<JobId>,
    /// The free capacity that other work may use while the node is claimed.
    pub spare: Resources,
    /// Set if the node's GPUs differ in model or memory.
    pub mixed_gpus: Option<Box<MixedGpus<'a>>>,
}

impl<'a> CandidateNode<'a> {
    /// The node's GPUs and the work's rules, if those allow only some of the GPUs.
    pub fn restricted_gpus<'n>(
        &self,
        need: &PlacementNeeds<'n>,
    ) -> Option<(&MixedGpus<'a>, &'n PlacementRules)> {
        let (gpus, rules) = (self.mixed_gpus.as_deref()?, need.rules()?);
        (!need.resources.gpu.is_none() && gpus.restricts(rules)).then_some((gpus, rules))
    }

    /// Removes from `capacity` the GPUs that are not free or that the work's constraints exclude.
    pub fn usable(&self, need: &PlacementNeeds<'_>, mut capacity: Resources) -> Resources {
        if let Some((gpus, rules)) = self.restricted_gpus(need) {
            capacity.gpu = capacity.gpu.min(gpus.free(rules));
        }
        capacity
    }

    /// The capacity that the work may take here.
    pub fn usable_for(&self, need: &PlacementNeeds<'_>) -> Resources {
        let mut room = self.usable(need, *self.free_for(need.claimant));
        if let Some((gpus, rules)) = self.mixed_gpus.as_deref().zip(need.rules())
            && !self.is_available_to(need.claimant)
            && gpus.claimed.iter().any(|it| rules.accepts_gpu(it))
        {
            room.gpu = MilliGpu::NONE;
        }
        room
    }

    /// The resources that `job` can free for the work by releasing `held`.
    pub fn freed_by(&self, need: &PlacementNeeds<'_>, job: &Job, mut held: Resources) -> Resources {
        if let Some((gpus, rules)) = self.restricted_gpus(need) {
            held.gpu = gpus.held_of(&job.spec().attached.placement, rules, held.gpu);
        }
        held
    }

    /// The capacity that `claimant` may take here.
    pub fn free_for(&self, claimant: Option<Claimant>) -> &Resources {
        if self.is_available_to(claimant) {
            &self.free
        } else {
            &self.spare
        }
    }

    /// Whether the node is a temporary machine that a machine pool provisioned.
    pub fn is_borrowed(&self) -> bool {
        self.node.record().pool.is_some()
    }

    /// Whether no other work has a claim here.
    pub fn is_available_to(&self, claimant: Option<Claimant>) -> bool {
        self.claimed.is_none() || self.claimed == claimant
    }

    /// The first port that an instance needs and that is already in use here. Always `None` for a
    /// job, whose ports are checked only against those of workloads.
    pub fn taken_port<'p>(&self, need: &PlacementNeeds<'p>) -> Option<&'p PublishedPort> {
        need.instance?;
        need.ports.iter().find(|port| {
            self.node.port_in_use(port) || self.ports.iter().any(|p| p.conflicts_with(port))
        })
    }

    /// Whether the node could run the work, given enough free capacity.
    pub fn suits(&self, need: &PlacementNeeds<'_>) -> bool {
        need.fits_empty(self.node, Some(&self.view))
            && self.taken_port(need).is_none()
            && need.storage_pool_mismatch(self.node, &self.disks).is_none()
    }

    /// Takes `count` times these resources from the free capacity.
    pub fn reserve(&mut self, resources: &Resources, count: u32) {
        self.free = self.free.minus(resources, count);
        self.spare = self.spare.minus(resources, count);
    }

    /// Allocates resources and ports for `count` tasks or instances.
    pub fn allocate(&mut self, need: &PlacementNeeds<'a>, count: u32) {
        if let Some(gpus) = &mut self.mixed_gpus
            && let Some(rules) = need.rules()
        {
            gpus.take(rules, MilliGpu(need.resources.gpu.0.saturating_mul(count)));
        }
        self.reserve(&need.resources_on(self.node), count);
        if count > 0 {
            self.ports.extend(need.ports);
            if let Some(spec) = need.instance {
                self.disks.add(self.node, spec, need.workload_slot);
            }
        }
    }
}

/// The requirements that a task or instance places on a node.
#[derive(Clone, Copy)]
pub(crate) struct PlacementNeeds<'a> {
    pub resources: &'a Resources,
    /// The resource limit, which must fit the node's total capacity.
    pub limit: Resources,
    pub is_workload: bool,
    pub ports: &'a [PublishedPort],
    /// Identifies this work, so that it can use the capacity reserved for it.
    pub claimant: Option<Claimant>,
    /// Set for a job or sandbox that publishes ports, to look up the ports of workloads.
    pub port_owners: Option<&'a State>,
    /// Set for an instance with disks in pools, to look up the disks of other instances.
    pub disk_owners: Option<&'a State>,
    /// The replica slot that is being placed. Its existing disks need no more space.
    pub workload_slot: Option<WorkloadSlot>,
    /// The job, if a task is being scheduled.
    pub job: Option<&'a Job>,
    /// The spec, if an instance is being scheduled.
    pub instance: Option<&'a InstanceSpec>,
    /// The current time, if nodes that fail this job's tasks are to be avoided. Set only while
    /// another schedulable node can run the job.
    pub avoids_failing_nodes: Option<TimeMs>,
    /// With `verify: 2`, a first run whose node is excluded, because all startable tasks need their
    /// second run elsewhere.
    pub excluded: Option<&'a FirstRun>,
    /// For a job, the current time, used to compare its `timeout` with a node's remaining lifetime.
    pub starts: Option<TimeMs>,
}

impl<'a> PlacementNeeds<'a> {
    /// What each task of a job needs.
    pub(crate) fn of(state: &'a State, job: &'a Job) -> Self {
        let ports = job.spec().attached.publish.as_slice();
        let mut need = Self {
            ports,
            port_owners: (!ports.is_empty()).then_some(state),
            avoids_failing_nodes: Some(state.time()),
            ..Self::of_second_runs(state, job)
        };
        let is_usable = |node: &Node| {
            unschedulable_reason(node, Some(&NodeView::default())).is_none()
                && need.fits_empty(node, None)
        };
        need.avoids_failing_nodes = state.nodes().any(is_usable).then(|| state.time());
        need
    }

    /// Like [`Self::of_shape`], but excludes the node that did the first runs of a `verify: 2` job.
    pub(crate) fn of_second_runs(state: &State, job: &'a Job) -> Self {
        Self {
            excluded: job.excluded_node(),
            ..Self::of_shape(state, job)
        }
    }

    /// The requirements that the job shares with all queued jobs of the same shape (equal placement
    /// needs). Omits job-specific node exclusions, because those nodes may suit the other jobs.
    pub(crate) fn of_shape(state: &State, job: &'a Job) -> Self {
        Self {
            job: Some(job),
            resources: job.task_resources(),
            limit: *job.task_resources(),
            instance: None,
            is_workload: false,
            ports: &[],
            claimant: Some(Claimant::Job(job.id())),
            port_owners: None,
            disk_owners: None,
            workload_slot: None,
            excluded: None,
            starts: Some(state.time()),
            avoids_failing_nodes: None,
        }
    }

    /// What an instance needs. A previewed workload has no claimant.
    pub(crate) fn of_instance(
        state: &'a State,
        spec: &'a InstanceSpec,
        claimant: Option<Claimant>,
    ) -> Self {
        Self {
            job: None,
            instance: Some(spec),
            resources: &spec.requests,
            limit: spec.charged(),
            is_workload: !matches!(claimant, Some(Claimant::Sandbox(_) | Claimant::Agents(_))),
            ports: &spec.attached.publish,
            claimant,
            port_owners: (!spec.attached.publish.is_empty()).then_some(state),
            disk_owners: spec.has_pool_disks().then_some(state),
            workload_slot: None,
            excluded: None,
            starts: None,
            avoids_failing_nodes: None,
        }
    }

    /// The resources that the work reserves on `node`. On some nodes, a sandbox reserves its whole limit.
    pub(crate) fn resources_on(&self, node: &Node) -> Resources {
        match self.instance {
            Some(spec) if spec.attached.reserve_memory.is_some() => node.record().reservation(spec),
            _ => *self.resources,
        }
    }

    /// The constraints of the job or instance.
    pub(crate) fn rules(&self) -> Option<&'a PlacementRules> {
        match self.job {
            Some(job) => Some(&job.spec().attached.placement),
            None => Some(&self.instance?.attached.placement),
        }
    }

    /// Why the node's storage pools have no space for the instance's disks.
    pub(crate) fn storage_pool_mismatch(
        &self,
        node: &Node,
        planned: &PoolDemand,
    ) -> Option<NodeMismatch> {
        self.disk_owners?
            .storage_shortage(node, self.instance?, self.workload_slot, planned)
    }

    /// Whether the work would fit the node if the node were idle.
    pub(crate) fn fits_empty(&self, node: &Node, view: Option<&NodeView>) -> bool {
        self.limit.fits(&node.record().capacity) && self.infeasible_reason(node, view).is_none()
    }

    /// Why the node cannot run the work, regardless of capacity.
    pub(crate) fn infeasible_reason(
        &self,
        node: &Node,
        view: Option<&NodeView>,
    ) -> Option<NodeMismatch> {
        if self.is_workload
            && let Some(why) = view.and_then(|view| view.utilization.rejection_reason())
        {
            return Some(why);
        }
        if let Some(port) = self
            .port_owners
            .and_then(|state| state.workload_port(node.record().id, self.ports))
        {
            return Some(port_conflict(&port));
        }
        let record = node.record();
        let avoiding = self.job.zip(self.avoids_failing_nodes);
        if let Some(why) = avoiding.and_then(|(job, now)| exclusion_reason(node, job, now)) {
            return Some(NodeMismatch::other(format!("is excluded: {why}")));
        }
        match self.job {
            Some(job) => self.job_mismatch(record, job),
            None => instance_mismatch(record, self.instance?),
        }
    }

    fn job_mismatch(&self, node: &NodeRecord, job: &Job) -> Option<NodeMismatch> {
        if self.excluded.is_some_and(|first| first.ran_on(node)) {
            return Some(NodeMismatch::other(
                "did the first run, and `verify: 2` needs a different node for the second",
            ));
        }
        infeasible_reason(node, job.spec())
            .or_else(|| borrowed::lifetime_mismatch(node, job.spec(), self.starts?))
    }

    /// Maximum number of the job's waiting tasks that could run on `node`.
    pub(crate) fn max_tasks_on(&self, node: &Node) -> u32 {
        match self.job.filter(|job| job.has_first_runs()) {
            Some(job) => job.startable_len() - job.awaiting_second_run(node.record()),
            None => u32::MAX,
        }
    }
}

pub(crate) fn port_conflict(port: &PublishedPort) -> NodeMismatch {
    NodeMismatch::other(format!("already publishes port {}", port.outside.port()))
}

pub(crate) struct CandidatePool<'a> {
    pub state: &'a State,
    pub preemptions: Vec<Preemption>,
    /// The node of each `colocate` group in this round, by namespace and group.
    pub group_nodes: BTreeMap<(&'a Name, &'a Name), Option<NodeId>>,
    pub nodes: Vec<CandidateNode<'a>>,
    pub urgency: crate::urgency::PriorityOffsets<'a>,
    pub views: &'a BTreeMap<NodeId, NodeView>,
    /// Indices into `nodes` of the nodes that were loaded on demand.
    on_demand: BTreeMap<NodeId, usize>,
    /// The IDs of the leading entries of `nodes`, which [`Self::load_all`] added in ID order.
    preloaded: Vec<NodeId>,
    /// Indices into `nodes`, in ascending order of free CPU at the start of the round.
    by_cpu: Vec<(u32, usize)>,
    /// Indices of the temporary nodes that machine pools provisioned.
    borrowed: Vec<usize>,
    /// Whether any loaded node has GPUs.
    has_gpus: bool,
    sample: usize,
    weights: Weights,
    /// Advances with every search, so that samples differ.
    sample_offset: usize,
}

/// Why a node accepts no new work of any kind.
pub(crate) fn unschedulable_reason(node: &Node, view: Option<&NodeView>) -> Option<NodeMismatch> {
    let record = node.record();
    if let Some(drain) = record.drain {
        return Some(match drain.phase {
            DrainStage::Waiting | DrainStage::Stopping => NodeMismatch::other("draining"),
            DrainStage::Done => NodeMismatch::other("drained"),
        });
    }
    if record.cordoned {
        return Some(NodeMismatch::other("cordoned"));
    }
    if !node.is_schedulable() {
        return Some(NodeMismatch::other(record.state.as_str().to_lowercase()));
    }
    match view {
        None => Some(NodeMismatch::other("not connected")),
        Some(view) if view.pressure => Some(NodeMismatch::new(
            FailureCause::NodePressure,
            "under memory or disk pressure",
        )),
        Some(view) if view.backlogged => {
            Some(NodeMismatch::other("still processing earlier assignments"))
        }
        Some(_) => None,
    }
}

/// Describes the past failures that exclude a node for this job, if any.
fn exclusion_reason(node: &Node, job: &Job, now: TimeMs) -> Option<String> {
    let no = node.record().no;
    let others = job.slots().keys().any(|other| *other != no);
    if let Some(failed) = job.stats().only_fails_on(no, others) {
        Some(format!(
            "{failed} of the job's tasks failed there and none completed, unlike on other nodes"
        ))
    } else if job.would_fail_again_on(no, now) {
        Some("the last attempt failed there immediately, so the retry waits for another node (for up to 30 s, or longer if the attempt could not start)".to_owned())
    } else {
        let why = "tasks of several jobs failed there and completed elsewhere; fix the node, then cordon and uncordon it";
        node.is_failing_for(job).then(|| why.to_owned())
    }
}

impl<'a> CandidatePool<'a> {
    /// A pool with no nodes loaded.
    pub fn new(state: &'a State, views: &'a BTreeMap<NodeId, NodeView>, config: &Config) -> Self {
        Self {
            state,
            preemptions: Vec::new(),
            group_nodes: BTreeMap::new(),
            nodes: Vec::new(),
            urgency: crate::urgency::PriorityOffsets::default(),
            views,
            on_demand: BTreeMap::new(),
            preloaded: Vec::new(),
            by_cpu: Vec::new(),
            borrowed: Vec::new(),
            has_gpus: false,
            sample: config.sample.max(1),
            weights: config.weights,
            sample_offset: 0,
        }
    }

    /// Loads every schedulable node into an empty pool, in one pass. The fair shares of jobs depend on all of them.
    pub fn load_all(&mut self) {
        debug_assert!(self.nodes.is_empty());
        let (state, views) = (self.state, self.views);
        self.nodes.reserve(views.len());
        let mut by_cpu: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        // Nodes and views are both in ID order.
        let mut views = views.iter().peekable();
        for node in state.nodes() {
            let id = node.record().id;
            while views.next_if(|(other, _)| **other < id).is_some() {}
            if let Some((_, view)) = views.next_if(|(other, _)| **other == id)
                && let Some(index) = self.push(node, view)
            {
                self.preloaded.push(id);
                by_cpu
                    .entry(self.nodes[index].free.cpu.0)
                    .or_default()
                    .push(index);
            }
        }
        for (cpu, indices) in by_cpu {
            self.by_cpu
                .extend(indices.into_iter().map(|index| (cpu, index)));
        }
    }

    /// Fills an empty pool with these nodes. Skips borrowed ones, which are used only when all others are full.
    pub fn load_sample(&mut self, nodes: impl Iterator<Item = NodeId>) {
        debug_assert!(self.nodes.is_empty());
        for id in nodes {
            if self
                .state
                .node(id)
                .is_some_and(|node| node.record().pool.is_none())
                && let Some(slot) = self.load(id)
            {
                self.by_cpu.push((self.nodes[slot].free.cpu.0, slot));
            }
        }
        self.by_cpu.sort_unstable();
    }

    /// Loads a node and returns its index in `nodes`, or `None` if it accepts no work.
    pub fn load(&mut self, id: NodeId) -> Option<usize> {
        if let Some(index) = self.loaded(id) {
            return Some(index);
        }
        let (state, views) = (self.state, self.views);
        let index = self.push(state.node(id)?, views.get(&id)?)?;
        self.on_demand.insert(id, index);
        Some(index)
    }

    fn loaded(&self, id: NodeId) -> Option<usize> {
        let preloaded = self.preloaded.binary_search(&id).ok();
        preloaded.or_else(|| self.on_demand.get(&id).copied())
    }

    fn push(&mut self, node: &'a Node, view: &NodeView) -> Option<usize> {
        if unschedulable_reason(node, Some(view)).is_some() {
            return None;
        }
        let index = self.nodes.len();
        if node.record().pool.is_some() {
            self.borrowed.push(index);
        }
        self.has_gpus |= !node.record().capacity.gpu.is_none();
        self.nodes.push(CandidateNode {
            node,
            view: *view,
            free: node.free(),
            tasks: node.tasks(),
            task_slots: node.slots().values().sum(),
            claimed: None,
            is_preempting: false,
            ports: Vec::new(),
            disks: PoolDemand::default(),
            awaited_by: None,
            spare: Resources::default(),
            mixed_gpus: MixedGpus::of(self.state, node),
        });
        Some(index)
    }

    /// Whether the node has a session, even if it accepts no new work.
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.views.contains_key(&node)
    }

    pub fn index_of(&self, no: NodeNo) -> Option<usize> {
        self.loaded(self.state.node_by_no(no)?.record().id)
    }

    /// Returns the indices of the nodes that can run at least one task now, best first: a sample of
    /// the cluster's own nodes, then the borrowed ones.
    pub fn candidates(&mut self, need: &PlacementNeeds<'_>) -> Vec<usize> {
        let from = self
            .by_cpu
            .partition_point(|(cpu, _)| *cpu < need.resources.cpu.0);
        let all = self.by_cpu.len() - from;
        if all == 0 {
            return Vec::new();
        }
        // Rotate the starting point to spread load over a large cluster. The sample size limits
        // only the matches, so a suitable node is always found.
        self.sample_offset = self.sample_offset.wrapping_add(self.sample);
        let start = self.sample_offset % all;
        let rotated = (start..all)
            .chain(0..start)
            .map(|i| self.by_cpu[from + i].1);
        // Nodes with free GPUs enter the sample last, so that they cannot hide the other nodes.
        let is_last = |index: &usize| self.has_gpus && self.crowds_gpus(*index, need.resources);
        let last = rotated.clone().take(if self.has_gpus { all } else { 0 });
        let mut found: Vec<(f64, usize)> = rotated
            .filter(|index| !is_last(index))
            .chain(last.filter(is_last))
            .filter(|index| !self.nodes[*index].is_borrowed() && self.fits_now(*index, need))
            .take(self.sample)
            .map(|index| (self.score(index, need.resources).total(), index))
            .collect();
        found.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        let mut found: Vec<usize> = found.into_iter().map(|(_, index)| index).collect();
        // Use borrowed nodes only if the sample was not full. Otherwise the next round may find more permanent nodes.
        if found.len() < self.sample {
            found.extend(self.borrowed_candidates(need));
        }
        found
    }

    fn borrowed_candidates(&self, need: &PlacementNeeds<'_>) -> Vec<usize> {
        let uses_pools = |job: &Job| !job.spec().attached.offload.pools.is_empty();
        if !need.job.is_some_and(uses_pools) {
            return Vec::new();
        }
        let mut found = self.borrowed.clone();
        found.retain(|index| self.fits_now(*index, need));
        found.sort_unstable_by(|a, b| borrowed::fullest_first(&self.nodes[*a], &self.nodes[*b]));
        found
    }

    /// Whether the node at this index can run the work now.
    pub fn fits_now(&self, candidate: usize, need: &PlacementNeeds<'_>) -> bool {
        let candidate = &self.nodes[candidate];
        let resources = need.resources_on(candidate.node);
        resources.fits(candidate.free_for(need.claimant))
            && (candidate.mixed_gpus.is_none() || resources.fits(&candidate.usable_for(need)))
            && candidate.suits(need)
    }

    /// Whether the score penalises the work at this index for running beside free GPUs that it does not use.
    pub fn crowds_gpus(&self, index: usize, need: &Resources) -> bool {
        crowds_gpus(need, &self.nodes[index].free) && self.weights.strand > 0.0
    }

    /// Whether any node can run one task or instance now.
    pub fn has_capacity(&self, need: &PlacementNeeds<'_>) -> bool {
        let cpu = need.resources.cpu.0;
        let from = self.by_cpu.partition_point(|(free, _)| *free < cpu);
        let mut rest = self.by_cpu[from..].iter();
        rest.any(|(_, index)| self.fits_now(*index, need))
    }

    /// Whether the work would fit any loaded node if that node were idle.
    pub fn could_run(&self, need: &PlacementNeeds<'_>) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|candidate| need.fits_empty(candidate.node, Some(&candidate.view)))
    }

    pub fn score(&self, index: usize, need: &Resources) -> Score {
        let s = &self.nodes[index];
        Score::new(
            &self.weights,
            &s.view,
            s.tasks.saturating_sub(s.task_slots),
            s.task_slots,
            need,
            &s.free,
            &s.node.record().capacity,
        )
    }
}
