//! Checks a node's GPUs against the constraints on model and memory.

use prism_spec::PlacementRules;
use prism_types::{GpuDevice, MilliGpu};

use crate::{DataFormat, NodeMismatch, NodeRecord};

/// Why `node` has too few GPUs that meet the GPU constraints. Work that requests no GPU needs a node with one.
pub fn lacks_gpus(
    node: &NodeRecord,
    rules: &PlacementRules,
    wanted: MilliGpu,
) -> Option<NodeMismatch> {
    if !rules.selects_gpus() {
        return None;
    }
    let devices = &node.offers.gpu_devices;
    let matching = devices.iter().filter(|it| rules.accepts_gpu(it)).count();
    let count = wanted.0.div_ceil(MilliGpu::ONE.0).max(1) as usize;
    if matching >= count {
        return None;
    }
    if node.offers.gpus.is_none() {
        return Some(NodeMismatch::other("has no GPU"));
    }
    if DataFormat::from_reported(node.facts.data_format) < DataFormat::Turns {
        return Some(NodeMismatch::other(
            "needs an upgrade to report the model and memory of its GPUs",
        ));
    }
    let asked: Vec<String> = rules.gpu_constraints().map(ToString::to_string).collect();
    let (asked, found) = (asked.join(" and "), GpuDevice::summary(devices));
    let is_unknown = |it: &GpuDevice| it.model.is_none() || it.memory.is_none();
    let hint = match devices.iter().any(is_unknown) {
        true => "; set unknown values with prismd --gpu-model and --gpu-memory",
        false => "",
    };
    Some(NodeMismatch::other(match matching {
        0 => format!("has no GPU with {asked} (it has {found}{hint})"),
        _ => format!("has only {matching} of {count} GPUs with {asked} (it has {found}{hint})"),
    }))
}
