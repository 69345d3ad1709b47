//! Lists the jobs and instances that occupy a full node. Only those in the caller's namespace are named.

use prism_state::{Node, State};
use prism_types::{JobId, Name, Resources};

use crate::explain::format_bytes;

/// Maximum number of holders listed by name.
const NAMED_MAX: usize = 2;

/// The requester for whom the message is written. Its own job is shown as `this job`.
#[derive(Clone, Copy)]
pub(crate) struct CapacityRequester<'a> {
    pub namespace: &'a Name,
    pub job: Option<JobId>,
}

/// A resource that a node can run out of.
#[derive(Clone, Copy)]
pub(crate) enum ResourceKind {
    Cpu,
    Memory,
    Disk,
    Gpu,
}

impl ResourceKind {
    /// Returns the first resource for which `requested` exceeds `available`.
    pub fn lacking(requested: &Resources, available: &Resources) -> Option<Self> {
        let exceeded = [
            (requested.gpu > available.gpu, Self::Gpu),
            (requested.cpu > available.cpu, Self::Cpu),
            (requested.memory > available.memory, Self::Memory),
            (requested.disk > available.disk, Self::Disk),
        ];
        exceeded
            .into_iter()
            .find_map(|(exceeded, kind)| exceeded.then_some(kind))
    }

    fn amount(self, r: &Resources) -> u64 {
        match self {
            Self::Cpu => u64::from(r.cpu.0),
            Self::Memory => r.memory.0,
            Self::Disk => r.disk.0,
            Self::Gpu => u64::from(r.gpu.0),
        }
    }

    fn text(self, r: &Resources) -> String {
        match self {
            Self::Cpu => format!("{} cpu", r.cpu),
            Self::Memory => format!("{} memory", format_bytes(r.memory.0)),
            Self::Gpu => format!("{} gpu", r.gpu),
            Self::Disk => format!("{} disk", format_bytes(r.disk.0)),
        }
    }
}

/// Describes the users of a resource, such as `sandbox box holds 2 cpu, job fit 1 cpu and others 1
/// cpu`. Returns an empty string if there are none.
pub(crate) fn holders(
    state: &State,
    node: &Node,
    requester: CapacityRequester<'_>,
    kind: ResourceKind,
) -> String {
    let jobs = node.slots().keys().filter_map(|id| {
        let job = state.job(*id)?;
        let spec = job.spec();
        let name = match requester.job == Some(*id) {
            true => "this job".to_owned(),
            false => format!("job {}", spec.name),
        };
        let held = job.granted_on(node.record().no);
        Some((&spec.namespace, name, held))
    });
    let instances = node.instances().iter().filter_map(|id| {
        let instance = state.instance(*id)?;
        let spec = &instance.spec;
        let noun = instance.parent.noun();
        let name = match (&spec.agent, &spec.name) {
            (Some(agent), _) => agent.name.to_string(),
            (None, Some(name)) => name.to_string(),
            (None, None) => id.to_string(),
        };
        Some((&spec.namespace, format!("{noun} {name}"), spec.reserves()))
    });
    let all = jobs
        .chain(instances)
        .filter(|(_, _, held)| kind.amount(held) > 0);
    let (mut own, others): (Vec<_>, Vec<_>) =
        all.partition(|(namespace, _, _)| *namespace == requester.namespace);
    own.sort_by_key(|(_, _, held)| std::cmp::Reverse(kind.amount(held)));
    let rest = own.split_off(own.len().min(NAMED_MAX));
    let rest = rest.iter().chain(&others);
    let rest = rest.fold(Resources::default(), |sum, (_, _, held)| sum.plus(held, 1));
    let mut named: Vec<(String, Resources)> = own
        .into_iter()
        .map(|(_, name, held)| (name, held))
        .collect();
    let only_others = named.is_empty();
    if kind.amount(&rest) > 0 {
        named.push(("others".to_owned(), rest));
    }
    let parts = named.iter().enumerate().map(|(n, (name, held))| {
        let verb = match n {
            0 if only_others => " hold",
            0 => " holds",
            _ => "",
        };
        format!("{name}{verb} {}", kind.text(held))
    });
    let mut parts: Vec<String> = parts.collect();
    let last = parts.pop().unwrap_or_default();
    match parts.is_empty() {
        true => last,
        false => format!("{} and {last}", parts.join(", ")),
    }
}
