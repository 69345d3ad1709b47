//! Keeps model APIs, model budgets, request rules and job inputs from servers and nodes that cannot read them.

use prism_spec::Attachments;
use prism_types::Rejection;

use crate::{DataFormat, NodeMismatch, NodeRecord, State};

/// Names the settings that need data format 5.
fn features(attached: &Attachments) -> &'static str {
    match attached.job_inputs.is_empty() {
        true => "`model_apis`, `model_budget` and `network` rules with methods or paths",
        false => "`inputs` from other jobs",
    }
}

impl State {
    /// Refuses these settings until all servers can store them.
    pub(crate) fn check_model_support(&self, attached: &Attachments) -> Result<(), Rejection> {
        // An older leader would read a GPU constraint as one on a label.
        if attached.placement.selects_gpus() || attached.retry_memory.is_some() {
            self.require_format(DataFormat::Turns, "GPU constraints and `retry_memory`")?;
        }
        match attached.needs_format_5() {
            true => self.require_format(DataFormat::Turns, features(attached)),
            false => Ok(()),
        }
    }
}

pub(super) fn lacks_model_support(
    node: &NodeRecord,
    attached: &Attachments,
) -> Option<NodeMismatch> {
    let is_old = DataFormat::from_reported(node.facts.data_format) < DataFormat::Turns;
    if is_old && attached.retry_memory.is_some() {
        return Some(NodeMismatch::other("needs an upgrade for `retry_memory`"));
    }
    (is_old && attached.needs_format_5())
        .then(|| NodeMismatch::other(format!("needs an upgrade for {}", features(attached))))
}
