//! Keeps the outputs of pipeline stages off nodes that cannot verify or link them for the cache.

use prism_spec::JobSpec;

use crate::{DataFormat, NodeMismatch, NodeRecord, PIPELINE_LABEL};

/// Whether the job is a stage whose outputs the leader will ask its nodes about.
pub(crate) fn saves_stage_outputs(spec: &JobSpec) -> bool {
    spec.has_outputs() && spec.labels.contains_key(PIPELINE_LABEL)
}

pub(super) fn lacks_stage_support(node: &NodeRecord, spec: &JobSpec) -> Option<NodeMismatch> {
    let is_old = DataFormat::from_reported(node.facts.data_format) < DataFormat::Turns;
    (is_old && saves_stage_outputs(spec))
        .then(|| NodeMismatch::other("needs an upgrade for the `outputs` of pipeline stages"))
}
