//! Explains why a job is waiting, with a verdict for each node.

use std::collections::BTreeMap;

use prism_state::{Job, Node, NodeMismatch, State, UNVERIFIED_MAX, Usage};
use prism_types::{
    FailureCause, JobId, LEASE_KILL, LEASE_WAIT, Name, NodeId, Resources, TaskState,
};

use crate::claims::Claimant;
use crate::holders::{CapacityRequester, ResourceKind, holders};
use crate::mixed_gpus::MixedGpus;
use crate::pool::{CandidatePool, PlacementNeeds, port_conflict, unschedulable_reason};
use crate::{Config, NodeView, Score};

/// Maximum number of nodes listed in an explanation.
const LISTED_NODES_MAX: usize = 6;

/// Explains the scheduling state of a job or instance.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// Human-readable summary.
    pub sentence: String,
    /// The verdict for each node.
    pub nodes: Vec<NodeVerdict>,
}

/// The scheduler's assessment of one node.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeVerdict {
    /// Node ID.
    pub node: NodeId,
    /// Node name.
    pub name: String,
    /// Whether the work fits.
    pub verdict: NodeFit,
}

/// Whether work can be scheduled on a node.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeFit {
    /// The work fits. The node with the lowest score is chosen.
    Fits(Score),
    /// The node was filtered out for this reason.
    Rejected(NodeMismatch),
}

/// The work that the remaining quota of a job's namespace is reserved for.
#[derive(Default)]
struct ReservedQuota {
    job: Option<JobId>,
    for_instance: bool,
}

/// Explains a job.
pub fn explain_job(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    job: &Job,
) -> Explanation {
    let spec = job.spec();
    let requester = CapacityRequester {
        namespace: &spec.namespace,
        job: Some(job.id()),
    };
    let mut nodes = verdicts(
        state,
        views,
        config,
        &PlacementNeeds::of(state, job),
        requester,
    );
    let reserved = match state.is_queued(job) {
        true => crate::round(state, views, config, |outcome| {
            annotate_claims(
                outcome.pool,
                Claimant::Job(job.id()),
                &spec.namespace,
                &mut nodes,
            );
            ReservedQuota {
                job: outcome.quotas.reserved_for(job),
                for_instance: outcome.quotas.is_reserved_for_instance(job),
            }
        }),
        false => ReservedQuota::default(),
    };
    let mut sentence = job_sentence(state, job, &nodes, &reserved);
    if spec.single_instance && !job.record().state.is_final() {
        sentence.push_str("; ");
        sentence.push_str(&single_instance_note());
    }
    Explanation { sentence, nodes }
}

/// Adds to each verdict the work that the planner reserves the node for.
pub(crate) fn annotate_claims(
    pool: &CandidatePool<'_>,
    own: Claimant,
    namespace: &Name,
    nodes: &mut [NodeVerdict],
) {
    let state = pool.state;
    for node in nodes {
        let slot = state
            .node(node.node)
            .and_then(|n| pool.index_of(n.record().no));
        let Some(slot) = slot.map(|n| &pool.nodes[n]) else {
            continue;
        };
        let Some(claimant) = slot.claimed else {
            continue;
        };
        let claimant_name = match claimant == own {
            true => format!("this {}", own.noun()),
            false => claimant.describe(state, namespace),
        };
        match &mut node.verdict {
            NodeFit::Rejected(why) if slot.is_preempting => {
                why.message += &format!(" (tasks are being preempted for {claimant_name})");
            }
            NodeFit::Rejected(why) => {
                why.message += &format!(" (freed capacity is reserved for {claimant_name})");
            }
            NodeFit::Fits(_) if claimant == own => {}
            fits @ NodeFit::Fits(_) => {
                let needs = match claimant {
                    Claimant::Job(id) => state
                        .job(id)
                        .map(|job| format_resources(job.task_resources())),
                    Claimant::Workload(_) | Claimant::Sandbox(_) | Claimant::Agents(_) => None,
                };
                let needs = needs.as_deref().unwrap_or("capacity");
                *fits = NodeFit::Rejected(NodeMismatch::other(format!(
                    "is reserved for {claimant_name}, which is waiting for {needs}"
                )));
            }
        }
    }
}

/// Describes the lease timing that prevents overlapping attempts in a single-instance job.
fn single_instance_note() -> String {
    format!(
        "single instance: an attempt is killed {LEASE_KILL} after a leader last renewed its node's lease, and the next attempt starts no sooner than {LEASE_WAIT} after that node's last heartbeat"
    )
}

fn dependency_sentence(state: &State, job: &Job) -> Option<String> {
    let dependencies = job
        .record()
        .waiting_for
        .iter()
        .filter_map(|id| state.job(*id));
    let mut active = dependencies.filter(|other| !other.record().state.is_final());
    let first = active.next()?;
    let (name, id) = (&first.spec().name, first.id());
    let paused = match first.record().paused {
        true => format!("; {name} is paused"),
        false => String::new(),
    };
    Some(match active.count() {
        0 => format!("waiting for job {name} ({id}) to complete{paused}"),
        more => format!("waiting for job {name} ({id}) and {more} more to complete{paused}"),
    })
}

/// Explains why assigned tasks do not start, if the node with one of their inputs is away.
fn input_sentence(state: &State, job: &Job) -> Option<String> {
    let counts = job.counts();
    if counts.of(TaskState::Assigned) == 0 || counts.of(TaskState::Running) > 0 {
        return None;
    }
    let producer = state.job(state.inputs_on_lost_nodes(job).first()?.job)?;
    let (name, id) = (&producer.spec().name, producer.id());
    Some(format!(
        "waiting for the outputs of job {name} ({id}), which were saved on a node that is offline or removed"
    ))
}

fn job_sentence(
    state: &State,
    job: &Job,
    nodes: &[NodeVerdict],
    reserved: &ReservedQuota,
) -> String {
    let r = job.record();
    let counts = job.counts();
    if r.state.is_final() || r.cancel.is_some() {
        return match r.message.is_empty() {
            true => format!("the job has finished: {}", r.state),
            false => format!("{}: {}", r.state, r.message),
        };
    }
    if r.paused {
        let noun = job.sweep().map_or("job", |_| "sweep");
        return format!("the {noun} is paused; resume it with prismctl {noun} resume");
    }
    if let Some(sentence) = dependency_sentence(state, job).or_else(|| input_sentence(state, job)) {
        return sentence;
    }
    let retrying = counts.of(TaskState::Retrying);
    if job.ready_len() == 0 {
        let step = match job.spec().memory_step() {
            Some(_) if retrying > 0 && counts.placed() > 0 => {
                "; retries with more memory start when the other tasks have finished"
            }
            _ => "",
        };
        return format!(
            "no task is queued: {} on nodes, {retrying} waiting to retry{step}",
            counts.placed()
        );
    }
    let waiting = waiting_tasks(job);
    if job.startable_len() == 0 {
        return format!(
            "{waiting} because {UNVERIFIED_MAX} tasks are being verified, the limit for a job"
        );
    }
    if job.slots_left() == 0 {
        let limit = job.spec().concurrency.unwrap_or_default();
        return format!("{waiting} because the job has reached its concurrency limit of {limit}");
    }
    // Do not blame the quota if no node could run the task anyway.
    let need = PlacementNeeds::of(state, job);
    let could_run = state.nodes().any(|node| need.fits_empty(node, None));
    let allowance = prism_state::AllowanceCheck::new(state).job_reason(job);
    if let Some(why) =
        allowance.or_else(|| job_quota_sentence(state, job, reserved).filter(|_| could_run))
    {
        return format!("{waiting}: {why}");
    }
    let wait = wait_sentence(job.task_resources(), nodes);
    format!("{waiting}; each {wait}")
}

fn job_quota_sentence(state: &State, job: &Job, reserved: &ReservedQuota) -> Option<String> {
    let namespace = &job.spec().namespace;
    if let Some(quota) = quota_sentence(
        state,
        namespace,
        &state.usage(namespace),
        job.task_resources(),
        1,
    ) {
        return Some(quota);
    }
    if reserved.for_instance {
        let holder = match state
            .instances_pending()
            .find(|i| i.spec.namespace == *namespace)
        {
            Some(instance) if instance.is_sandbox() => "a sandbox",
            Some(instance) if instance.is_agent() => "an agent",
            _ => "a workload",
        };
        return Some(format!(
            "the remaining namespace quota is reserved for {holder}"
        ));
    }
    let first = state.job(reserved.job?)?;
    if first.spec().namespace != *namespace {
        return Some(
            "the user's remaining GPU quota is reserved for a job in another namespace".to_owned(),
        );
    }
    let (name, needs) = (&first.spec().name, format_resources(first.task_resources()));
    Some(format!(
        "the remaining quota of namespace {namespace} is reserved for job {name}, which is waiting for {needs}"
    ))
}

/// Such as `3 tasks are waiting (2 for a second run)`.
fn waiting_tasks(job: &Job) -> String {
    let all = job.ready_len();
    let waiting = match all {
        1 => "1 task is waiting".to_owned(),
        n => format!("{n} tasks are waiting"),
    };
    match job.second_runs().count() {
        0 => waiting,
        n if n == all as usize => format!("{waiting} for a second run"),
        n => format!("{waiting} ({n} for a second run)"),
    }
}

/// Describes the quota that blocks the work, if any, such as `quota of namespace team: cpu 4 of 4 in use`.
pub(crate) fn quota_sentence(
    state: &State,
    namespace: &Name,
    used: &Usage,
    need: &Resources,
    tasks: u32,
) -> Option<String> {
    let quota = &state.namespace(namespace)?.quota;
    if let Some(requirement) = quota.infeasible_reason(need, tasks) {
        return Some(format!(
            "the quota of namespace {namespace} is too small: it needs {requirement}"
        ));
    }
    let exhausted = quota.exhausted_reason(used, need, tasks)?;
    Some(format!("quota of namespace {namespace}: {exhausted}"))
}

/// Such as `needs 2 cpu, 4Gi memory: n1 has 1.2Gi memory free: job fit holds 6Gi memory; n3 cordoned`.
pub(crate) fn wait_sentence(need: &Resources, nodes: &[NodeVerdict]) -> String {
    let needs = format!("needs {}", format_resources(need));
    if nodes.is_empty() {
        return format!("{needs}: the cluster has no nodes");
    }
    let fits = nodes.iter().find(|n| matches!(n.verdict, NodeFit::Fits(_)));
    if let Some(node) = fits {
        return format!(
            "{needs}: {} has capacity, so it will be scheduled in queue order",
            node.name
        );
    }
    let mut parts: Vec<String> = nodes
        .iter()
        .take(LISTED_NODES_MAX)
        .filter_map(|n| match &n.verdict {
            NodeFit::Rejected(why) => Some(format!("{} {why}", n.name)),
            NodeFit::Fits(_) => None,
        })
        .collect();
    if nodes.len() > LISTED_NODES_MAX {
        parts.push(format!("and {} more", nodes.len() - LISTED_NODES_MAX));
    }
    // A node's entry can itself contain a comma-separated list.
    let separator = match parts.iter().any(|part| part.contains(": ")) {
        true => "; ",
        false => ", ",
    };
    format!("{needs}: {}", parts.join(separator))
}

pub(crate) fn verdicts(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    need: &PlacementNeeds<'_>,
    requester: CapacityRequester<'_>,
) -> Vec<NodeVerdict> {
    let per_node = state.nodes().map(|node| {
        let record = node.record();
        let view = views.get(&record.id);
        let verdict = match (rejection_reason(state, node, view, need, requester), view) {
            (Some(why), _) => NodeFit::Rejected(why),
            (None, view) => {
                let view = view.copied().unwrap_or_default();
                let task_slots = node.slots().values().sum();
                let waiting = node.tasks().saturating_sub(task_slots);
                let w = &config.weights;
                NodeFit::Fits(Score::new(
                    w,
                    &view,
                    waiting,
                    task_slots,
                    need.resources,
                    &node.free(),
                    &record.capacity,
                ))
            }
        };
        NodeVerdict {
            node: record.id,
            name: record.name.to_string(),
            verdict,
        }
    });
    per_node.collect()
}

fn rejection_reason(
    state: &State,
    node: &Node,
    view: Option<&NodeView>,
    need: &PlacementNeeds<'_>,
    requester: CapacityRequester<'_>,
) -> Option<NodeMismatch> {
    let record = node.record();
    let too_small = (!need.limit.fits(&record.capacity)).then(|| {
        let total = lacking(&need.limit, &record.capacity);
        NodeMismatch::new(
            FailureCause::NodeTooSmall,
            format!("has only {total} in total"),
        )
    });
    if let Some(why) = unschedulable_reason(node, view) {
        // Report the size first, so that users do not wait for a node that could never run the work.
        return Some(match too_small {
            Some(small) => {
                NodeMismatch::new(FailureCause::NodeTooSmall, format!("{small} ({why})"))
            }
            None => why,
        });
    }
    if let Some(why) = need.infeasible_reason(node, view).or(too_small) {
        return Some(why);
    }
    if let Some(why) = need.storage_pool_mismatch(node, &prism_state::PoolDemand::default()) {
        return Some(why);
    }
    let taken = need.ports.iter().find(|port| node.port_in_use(port));
    if let Some(port) = taken.filter(|_| need.instance.is_some()) {
        return Some(port_conflict(port));
    }
    let requested = &need.resources_on(node);
    if requested.fits(&node.free()) {
        return busy_gpus(state, node, need);
    }
    let free = format!("has {} free", lacking(requested, &node.free()));
    let held = ResourceKind::lacking(requested, &node.free())
        .map(|part| holders(state, node, requester, part));
    match held.filter(|held| !held.is_empty()) {
        Some(held) => Some(NodeMismatch::other(format!("{free}: {held}"))),
        None => Some(NodeMismatch::other(free)),
    }
}

/// Why the free GPUs of a node with mixed GPUs are of the wrong kind.
fn busy_gpus(state: &State, node: &Node, need: &PlacementNeeds<'_>) -> Option<NodeMismatch> {
    let rules = need.rules().filter(|rules| rules.selects_gpus())?;
    let gpus = MixedGpus::of(state, node).filter(|gpus| gpus.restricts(rules))?;
    let (free, total) = (gpus.free(rules), gpus.total(rules));
    let asked: Vec<String> = rules.gpu_constraints().map(ToString::to_string).collect();
    (free < need.resources.gpu).then(|| {
        let asked = asked.join(" and ");
        NodeMismatch::other(format!("has {free} of its {total} gpu with {asked} free"))
    })
}

/// Formats the available amount of each insufficient resource.
pub fn lacking(requested: &Resources, available: &Resources) -> String {
    short_amounts(requested, available, available)
}

/// The requested amounts that exceed what is available.
pub fn exceeding(requested: &Resources, available: &Resources) -> String {
    short_amounts(requested, available, requested)
}

fn short_amounts(requested: &Resources, available: &Resources, shown: &Resources) -> String {
    let mut parts = Vec::new();
    if requested.cpu > available.cpu {
        parts.push(format!("{} cpu", shown.cpu));
    }
    if requested.memory > available.memory {
        parts.push(format!("{} memory", format_bytes(shown.memory.0)));
    }
    if requested.disk > available.disk {
        parts.push(format!("{} disk", format_bytes(shown.disk.0)));
    }
    if requested.gpu > available.gpu {
        parts.push(format!("{} gpu", shown.gpu));
    }
    parts.join(" and ")
}

fn format_resources(r: &Resources) -> String {
    let mut parts = vec![
        format!("{} cpu", r.cpu),
        format!("{} memory", format_bytes(r.memory.0)),
    ];
    if r.disk.0 > 0 {
        parts.push(format!("{} disk", format_bytes(r.disk.0)));
    }
    if !r.gpu.is_none() {
        parts.push(format!("{} gpu", r.gpu));
    }
    parts.join(", ")
}

/// Formats a byte count, such as `1.2Gi`.
pub(crate) fn format_bytes(bytes: u64) -> String {
    let units = [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
    for (shift, unit) in units {
        if bytes >= 1 << shift {
            let tenths = (u128::from(bytes) * 10) >> shift;
            let (whole, tenth) = (tenths / 10, tenths % 10);
            return match tenth {
                0 => format!("{whole}{unit}"),
                _ => format!("{whole}.{tenth}{unit}"),
            };
        }
    }
    bytes.to_string()
}
