//! Explains why a job is waiting, with a verdict for each node.

use std::collections::BTreeMap;

use prism_state::{Job, Node, NodeMisfit, State, UNVERIFIED_MAX, Usage};
use prism_types::{
    FailureCause, JobId, LEASE_KILL, LEASE_WAIT, Name, NodeId, Resources, TaskState,
};

use crate::claims::Claimant;
use crate::holders::{CapacityRequester, ResourceKind, holders};
use crate::pool::{PlacementNeeds, Pool, closed, port_misfit};
use crate::{Config, NodeView, Score};

/// Nodes named in a sentence.
const NAMED_MAX: usize = 6;

/// Why something is where it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    /// For people.
    pub sentence: String,
    /// What each node is to it.
    pub nodes: Vec<NodeVerdict>,
}

/// What one node is to it.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeVerdict {
    /// The node.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// What it is.
    pub verdict: NodeFit,
}

/// Whether it can be placed on a node.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeFit {
    /// It could be placed there; the lowest score is chosen.
    Fits(Score),
    /// Not there, for this reason.
    Dropped(NodeMisfit),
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
    let asks = CapacityRequester {
        namespace: &spec.namespace,
        job: Some(job.id()),
    };
    let mut nodes = verdicts(state, views, config, &PlacementNeeds::of(state, job), asks);
    let kept = match state.is_queued(job) {
        true => crate::round(state, views, config, |outcome| {
            name_claims(
                outcome.pool,
                Claimant::Job(job.id()),
                &spec.namespace,
                &mut nodes,
            );
            ReservedQuota {
                job: outcome.quotas.kept_for(job),
                for_instance: outcome.quotas.is_kept_for_instance(&spec.namespace),
            }
        }),
        false => ReservedQuota::default(),
    };
    let mut sentence = job_sentence(state, job, &nodes, &kept);
    if spec.single_instance && !job.record().state.is_final() {
        sentence.push_str("; ");
        sentence.push_str(&bound());
    }
    Explanation { sentence, nodes }
}

/// Adds to each verdict the work that the planner reserves the node for.
pub(crate) fn name_claims(
    pool: &Pool<'_>,
    own: Claimant,
    namespace: &Name,
    nodes: &mut [NodeVerdict],
) {
    let state = pool.state;
    for node in nodes {
        let slot = state
            .node(node.node)
            .and_then(|n| pool.slot_of(n.record().no));
        let Some(slot) = slot.map(|n| &pool.slots[n]) else {
            continue;
        };
        let Some(claimant) = slot.claimed else {
            continue;
        };
        let whom = match claimant == own {
            true => format!("this {}", own.noun()),
            false => claimant.describe(state, namespace),
        };
        match &mut node.verdict {
            NodeFit::Dropped(why) if slot.is_preempting => {
                why.message += &format!(" (tasks are being preempted for {whom})");
            }
            NodeFit::Dropped(why) => {
                why.message += &format!(" (freed capacity is reserved for {whom})");
            }
            NodeFit::Fits(_) if claimant == own => {}
            fits @ NodeFit::Fits(_) => {
                let needs = match claimant {
                    Claimant::Job(id) => state.job(id).map(|job| amount(job.each())),
                    Claimant::Workload(_) | Claimant::Sandbox(_) | Claimant::Agents(_) => None,
                };
                let needs = needs.as_deref().unwrap_or("capacity");
                *fits = NodeFit::Dropped(NodeMisfit::other(format!(
                    "is reserved for {whom}, which is waiting for {needs}"
                )));
            }
        }
    }
}

/// The bound within which no two runs of a task of a single-instance job live.
fn bound() -> String {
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

fn job_sentence(state: &State, job: &Job, nodes: &[NodeVerdict], kept: &ReservedQuota) -> String {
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
    if let Some(sentence) = dependency_sentence(state, job) {
        return sentence;
    }
    let retrying = counts.of(TaskState::Retrying);
    if job.ready_len() == 0 {
        return format!(
            "no task is queued: {} on nodes, {retrying} waiting to retry",
            counts.placed()
        );
    }
    let waiting = waiting_tasks(job);
    if job.startable_len() == 0 {
        return format!(
            "{waiting} because {UNVERIFIED_MAX} tasks are being verified, the limit for a job"
        );
    }
    if job.lanes_left() == 0 {
        let limit = job.spec().concurrency.unwrap_or_default();
        return format!("{waiting} because the job has reached its concurrency limit of {limit}");
    }
    let spec = job.spec();
    // No quota is the reason where no node could run it.
    let need = PlacementNeeds::of(state, job);
    if state.nodes().any(|node| need.fits_empty(node, None)) {
        let used = state.usage(&spec.namespace);
        if let Some(quota) = quota_sentence(state, &spec.namespace, &used, job.each(), 1) {
            return format!("{waiting}: {quota}");
        }
        if kept.for_instance {
            let mut pending = state.instances_pending();
            let holder = match pending.find(|i| i.spec.namespace == spec.namespace) {
                Some(instance) if instance.is_sandbox() => "a sandbox",
                Some(instance) if instance.is_agent() => "an agent",
                _ => "a workload",
            };
            return format!("{waiting}: the remaining namespace quota is reserved for {holder}");
        }
        if let Some(first) = kept.job.and_then(|id| state.job(id)) {
            let (namespace, name, needs) =
                (&spec.namespace, &first.spec().name, amount(first.each()));
            return format!(
                "{waiting}: the remaining quota of namespace {namespace} is reserved for job {name}, which is waiting for {needs}"
            );
        }
    }
    let wait = wait_sentence(job.each(), nodes);
    format!("{waiting}; each {wait}")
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

/// Such as `quota of namespace team: cpu 4 of 4 in use`, if that is what something waits for.
pub(crate) fn quota_sentence(
    state: &State,
    namespace: &Name,
    used: &Usage,
    need: &Resources,
    tasks: u32,
) -> Option<String> {
    let quota = &state.namespace(namespace)?.quota;
    if let Some(never) = quota.never(need, tasks) {
        return Some(format!(
            "the quota of namespace {namespace} is too small: it needs {never}"
        ));
    }
    let lacks = quota.used_up(used, need, tasks)?;
    Some(format!("quota of namespace {namespace}: {lacks}"))
}

/// Such as `needs 2 cpu, 4Gi memory: n1 has 1.2Gi memory free: job fit holds 6Gi memory; n3 cordoned`.
pub(crate) fn wait_sentence(need: &Resources, nodes: &[NodeVerdict]) -> String {
    let needs = format!("needs {}", amount(need));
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
        .take(NAMED_MAX)
        .filter_map(|n| match &n.verdict {
            NodeFit::Dropped(why) => Some(format!("{} {why}", n.name)),
            NodeFit::Fits(_) => None,
        })
        .collect();
    if nodes.len() > NAMED_MAX {
        parts.push(format!("and {} more", nodes.len() - NAMED_MAX));
    }
    // Who holds a node is a list itself.
    let between = match parts.iter().any(|part| part.contains(": ")) {
        true => "; ",
        false => ", ",
    };
    format!("{needs}: {}", parts.join(between))
}

pub(crate) fn verdicts(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    need: &PlacementNeeds<'_>,
    asks: CapacityRequester<'_>,
) -> Vec<NodeVerdict> {
    let each = state.nodes().map(|node| {
        let record = node.record();
        let view = views.get(&record.id);
        let verdict = match (dropped(state, node, view, need, asks), view) {
            (Some(why), _) => NodeFit::Dropped(why),
            (None, view) => {
                let view = view.copied().unwrap_or_default();
                let lanes = node.lanes().values().sum();
                let waiting = node.tasks().saturating_sub(lanes);
                let left = node.free().minus(need.resources, 1);
                let w = &config.weights;
                NodeFit::Fits(Score::new(
                    w,
                    &view,
                    waiting,
                    lanes,
                    &left,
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
    each.collect()
}

fn dropped(
    state: &State,
    node: &Node,
    view: Option<&NodeView>,
    need: &PlacementNeeds<'_>,
    asks: CapacityRequester<'_>,
) -> Option<NodeMisfit> {
    let record = node.record();
    let too_small = (!need.limit.fits(&record.capacity)).then(|| {
        let total = lacking(&need.limit, &record.capacity);
        NodeMisfit::new(
            FailureCause::NodeTooSmall,
            format!("has only {total} in total"),
        )
    });
    if let Some(why) = closed(node, view) {
        // Nobody is to wait for a machine to come back that could not run it then.
        return Some(match too_small {
            Some(small) => NodeMisfit::new(FailureCause::NodeTooSmall, format!("{small} ({why})")),
            None => why,
        });
    }
    if let Some(why) = need.infeasible_reason(node, view).or(too_small) {
        return Some(why);
    }
    if let Some(why) = need.pool_misfit(node, &prism_state::PoolDemand::default()) {
        return Some(why);
    }
    let taken = need.ports.iter().find(|port| node.port_in_use(port));
    if let Some(port) = taken.filter(|_| need.instance.is_some()) {
        return Some(port_misfit(port));
    }
    let wants = need.resources;
    if wants.fits(&node.free()) {
        return None;
    }
    let free = format!("has {} free", lacking(wants, &node.free()));
    let held =
        ResourceKind::lacking(wants, &node.free()).map(|part| holders(state, node, asks, part));
    match held.filter(|held| !held.is_empty()) {
        Some(held) => Some(NodeMisfit::other(format!("{free}: {held}"))),
        None => Some(NodeMisfit::other(free)),
    }
}

/// The amounts of which there is too little.
pub fn lacking(wants: &Resources, has: &Resources) -> String {
    short_amounts(wants, has, has)
}

/// The requested amounts that exceed what is available.
pub fn exceeding(wants: &Resources, has: &Resources) -> String {
    short_amounts(wants, has, wants)
}

fn short_amounts(wants: &Resources, has: &Resources, shown: &Resources) -> String {
    let mut parts = Vec::new();
    if wants.cpu > has.cpu {
        parts.push(format!("{} cpu", shown.cpu));
    }
    if wants.memory > has.memory {
        parts.push(format!("{} memory", size(shown.memory.0)));
    }
    if wants.disk > has.disk {
        parts.push(format!("{} disk", size(shown.disk.0)));
    }
    if wants.gpu > has.gpu {
        parts.push(format!("{} gpu", shown.gpu));
    }
    parts.join(" and ")
}

fn amount(r: &Resources) -> String {
    let mut parts = vec![
        format!("{} cpu", r.cpu),
        format!("{} memory", size(r.memory.0)),
    ];
    if r.disk.0 > 0 {
        parts.push(format!("{} disk", size(r.disk.0)));
    }
    if !r.gpu.is_none() {
        parts.push(format!("{} gpu", r.gpu));
    }
    parts.join(", ")
}

/// A size for people: `1.2Gi`.
pub(crate) fn size(bytes: u64) -> String {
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
