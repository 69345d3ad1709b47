//! Lists the jobs and instances that occupy a full node. Only those in the caller's namespace are named.

use prism_state::{Node, State};
use prism_types::{JobId, Name, Resources};

use crate::explain::format_bytes;

/// Holders that are named.
const NAMED_MAX: usize = 2;

/// Who asks: a job's own tasks are its own.
#[derive(Clone, Copy)]
pub(crate) struct CapacityRequester<'a> {
    pub namespace: &'a Name,
    pub job: Option<JobId>,
}

/// One of the amounts of which there may be too little.
#[derive(Clone, Copy)]
pub(crate) enum ResourceKind {
    Cpu,
    Memory,
    Disk,
    Gpu,
}

impl ResourceKind {
    /// The first of which `wants` is more than `has`.
    pub fn lacking(wants: &Resources, has: &Resources) -> Option<Self> {
        let more = [
            (wants.gpu > has.gpu, Self::Gpu),
            (wants.cpu > has.cpu, Self::Cpu),
            (wants.memory > has.memory, Self::Memory),
            (wants.disk > has.disk, Self::Disk),
        ];
        more.into_iter()
            .find_map(|(more, part)| more.then_some(part))
    }

    fn of(self, r: &Resources) -> u64 {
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

/// Such as `sandbox box holds 2 cpu, job fit 1 cpu and others 1 cpu`; empty if nobody holds any of it.
pub(crate) fn holders(
    state: &State,
    node: &Node,
    asks: CapacityRequester<'_>,
    part: ResourceKind,
) -> String {
    let jobs = node.lanes().keys().filter_map(|id| {
        let job = state.job(*id)?;
        let spec = job.spec();
        let name = match asks.job == Some(*id) {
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
        .filter(|(_, _, held)| part.of(held) > 0);
    let (mut own, others): (Vec<_>, Vec<_>) =
        all.partition(|(namespace, _, _)| *namespace == asks.namespace);
    own.sort_by_key(|(_, _, held)| std::cmp::Reverse(part.of(held)));
    let rest = own.split_off(own.len().min(NAMED_MAX));
    let rest = rest.iter().chain(&others);
    let rest = rest.fold(Resources::default(), |sum, (_, _, held)| sum.plus(held, 1));
    let mut named: Vec<(String, Resources)> = own
        .into_iter()
        .map(|(_, name, held)| (name, held))
        .collect();
    let only_others = named.is_empty();
    if part.of(&rest) > 0 {
        named.push(("others".to_owned(), rest));
    }
    let parts = named.iter().enumerate().map(|(n, (name, held))| {
        let verb = match n {
            0 if only_others => " hold",
            0 => " holds",
            _ => "",
        };
        format!("{name}{verb} {}", part.text(held))
    });
    let mut parts: Vec<String> = parts.collect();
    let last = parts.pop().unwrap_or_default();
    match parts.is_empty() {
        true => last,
        false => format!("{} and {last}", parts.join(", ")),
    }
}
