//! Keeps model APIs, model budgets and request rules from servers and nodes that cannot read them.

use prism_spec::Attachments;
use prism_types::Rejection;

use crate::{DataFormat, NodeMismatch, NodeRecord, State};

const FEATURES: &str = "`model_apis`, `model_budget` and `network` rules with methods or paths";

impl State {
    /// Refuses these settings until all servers can store them.
    pub(crate) fn check_model_support(&self, attached: &Attachments) -> Result<(), Rejection> {
        match attached.needs_format_5() {
            true => self.require_format(DataFormat::Turns, FEATURES),
            false => Ok(()),
        }
    }
}

pub(super) fn lacks_model_support(
    node: &NodeRecord,
    attached: &Attachments,
) -> Option<NodeMismatch> {
    let is_old = DataFormat::from_reported(node.facts.data_format) < DataFormat::Turns;
    (is_old && attached.needs_format_5())
        .then(|| NodeMismatch::other(format!("needs an upgrade for {FEATURES}")))
}
