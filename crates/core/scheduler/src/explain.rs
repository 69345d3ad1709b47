//! Explains why a job or instance is waiting or where it runs, with a verdict for each node.

use std::collections::BTreeMap;

use prism_state::{InstanceRecord, Job, Node, NodeMisfit, State};
use prism_types::{
    FailureCause, InstanceState, JobId, LEASE_KILL, LEASE_WAIT, Name, NodeId, Resources, TaskState,
};

use crate::holders::{CapacityRequester, ResourceKind, holders};
use crate::pool::{PlacementNeeds, closed};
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
        true => crate::kept(state, views, config, job),
        false => crate::ReservedCapacity::default(),
    };
    name_claims(state, &kept.nodes, job, &mut nodes);
    let mut sentence = job_sentence(state, job, &nodes, &kept);
    if spec.single_instance && !job.record().state.is_final() {
        sentence.push_str("; ");
        sentence.push_str(&bound());
    }
    Explanation { sentence, nodes }
}

/// Explains an instance.
pub fn explain_instance(
    state: &State,
    views: &BTreeMap<NodeId, NodeView>,
    config: &Config,
    instance: &InstanceRecord,
) -> Explanation {
    let spec = &instance.spec;
    let need = PlacementNeeds::of_instance(spec);
    let asks = CapacityRequester {
        namespace: &spec.namespace,
        job: None,
    };
    let nodes = verdicts(state, views, config, &need, asks);
    let place = instance.node.and_then(|id| state.node(id));
    let sentence = match (instance.state, place) {
        (InstanceState::Pending, _) => quota_sentence(state, &spec.namespace, &spec.resources, 0)
            .unwrap_or_else(|| wait_sentence(&spec.resources, &nodes)),
        (_, Some(node)) if instance.next_restart.is_some() => {
            format!("RESTARTING on {}", node.record().name)
        }
        (_, Some(node)) => format!("{} on {}", instance.state, node.record().name),
        (_, None) => instance.state.to_string(),
    };
    let sentence = match instance.message.is_empty() {
        true => sentence,
        false => format!("{sentence}: {}", instance.message),
    };
    Explanation { sentence, nodes }
}

/// Says of each node whom the planner keeps its room for.
fn name_claims(
    state: &State,
    claims: &BTreeMap<NodeId, JobId>,
    job: &Job,
    nodes: &mut [NodeVerdict],
) {
    for node in nodes {
        let Some(claimant) = claims.get(&node.node).and_then(|id| state.job(*id)) else {
            continue;
        };
        let whom = match claimant.spec() {
            _ if claimant.id() == job.id() => "this job".to_owned(),
            spec if spec.namespace == job.spec().namespace => format!("job {}", spec.name),
            _ => "another job".to_owned(),
        };
        match &mut node.verdict {
            NodeFit::Dropped(why) => why
                .message
                .push_str(&format!(" (freed capacity is reserved for {whom})")),
            NodeFit::Fits(_) if claimant.id() == job.id() => {}
            fits @ NodeFit::Fits(_) => {
                let needs = amount(claimant.each());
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

fn job_sentence(
    state: &State,
    job: &Job,
    nodes: &[NodeVerdict],
    kept: &crate::ReservedCapacity,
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
        return "the job is paused; resume it with prismctl job resume".to_owned();
    }
    let mut living = r.waiting_for.iter().filter(|id| {
        state
            .job(**id)
            .is_some_and(|job| !job.record().state.is_final())
    });
    if let Some(first) = living.next() {
        let name = state.job(*first).map(|j| j.spec().name.to_string());
        let what = name.unwrap_or_else(|| first.to_string());
        let paused = match state.job(*first).is_some_and(|job| job.record().paused) {
            true => format!("; {what} is paused"),
            false => String::new(),
        };
        return match living.count() {
            0 => format!("waiting for job {what} ({first}) to complete{paused}"),
            more => format!("waiting for job {what} ({first}) and {more} more to complete{paused}"),
        };
    }
    let retrying = counts.of(TaskState::Retrying);
    if job.ready_len() == 0 {
        return format!(
            "no task is queued: {} on nodes, {retrying} waiting to retry",
            counts.placed()
        );
    }
    let waiting = match job.ready_len() {
        1 => "1 task is waiting".to_owned(),
        n => format!("{n} tasks are waiting"),
    };
    if job.lanes_left() == 0 {
        let limit = job.spec().concurrency.unwrap_or_default();
        return format!("{waiting} because the job has reached its concurrency limit of {limit}");
    }
    let spec = job.spec();
    // No quota is the reason where no node could run it.
    let need = PlacementNeeds::of(state, job);
    if state.nodes().any(|node| need.fits_empty(node, None)) {
        if let Some(quota) = quota_sentence(state, &spec.namespace, job.each(), 1) {
            return format!("{waiting}: {quota}");
        }
        if kept.quota_for_instance {
            let mut sandboxes = state.sandboxes_pending();
            let is_sandbox = sandboxes.any(|s| s.spec.namespace == spec.namespace);
            let holder = if is_sandbox { "sandbox" } else { "workload" };
            return format!("{waiting}: the remaining namespace quota is reserved for a {holder}");
        }
        if let Some(first) = kept.quota.and_then(|id| state.job(id)) {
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

/// Such as `quota of namespace team: cpu 4 of 4 in use`, if that is what something waits for.
fn quota_sentence(state: &State, namespace: &Name, need: &Resources, tasks: u32) -> Option<String> {
    let quota = &state.namespace(namespace)?.quota;
    if let Some(never) = quota.never(need, tasks) {
        return Some(format!(
            "the quota of namespace {namespace} is too small: it needs {never}"
        ));
    }
    let lacks = quota.used_up(&state.usage(namespace), need, tasks)?;
    Some(format!("quota of namespace {namespace}: {lacks}"))
}

/// Such as `needs 2 cpu, 4Gi memory: n1 has 1.2Gi memory free: job fit holds 6Gi memory; n3 cordoned`.
fn wait_sentence(need: &Resources, nodes: &[NodeVerdict]) -> String {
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

fn verdicts(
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
        let total = lacking(need.limit, &record.capacity);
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
