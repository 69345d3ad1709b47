//! Describes the outbound traffic that a workload's `network` rules blocked.

use prism_types::service_net::DEPLOY_LABEL;
use prism_types::{BLOCKED_MAX, EgressRule};

use super::{InstanceView, WorkloadView};

impl WorkloadView {
    /// Names the destinations that were blocked for the current revision, and how to allow them.
    pub fn blocked_note(&self) -> Option<String> {
        self.blocked_note_for(|instance| instance.revision == self.revision)
    }

    /// Like [`Self::blocked_note`], for the instances that `is_selected` accepts.
    pub fn blocked_note_for(&self, is_selected: impl Fn(&InstanceView) -> bool) -> Option<String> {
        let mut all: Vec<&str> = Vec::new();
        let instances = self.instances.iter().filter(|it| is_selected(it));
        for destination in instances.flat_map(|it| it.blocked.iter().flatten()) {
            if all.len() < BLOCKED_MAX && !all.contains(&destination.as_str()) {
                all.push(destination);
            }
        }
        let rule = match all[..] {
            [] => return None,
            [only] if only.parse::<EgressRule>().is_ok() => only,
            _ => "HOST",
        };
        let fix = match (self.labels.contains_key(DEPLOY_LABEL), &self.stack) {
            (true, _) => format!("deploy with --network {rule}"),
            (false, Some(_)) => format!("add {rule} to `network` in the service's `x-prism`"),
            (false, None) => format!("add {rule} to `network` in the workload's file"),
        };
        Some(format!(
            "outbound traffic from {} to {} was blocked; to allow it, {fix}",
            self.name,
            all.join(", ")
        ))
    }
}
