//! Describes the outbound traffic that a workload's `network` rules blocked.

use prism_spec::{APP_NAME_LABEL, APP_ORIGIN_LABEL};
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
        let fix = match (self.labels.contains_key(APP_ORIGIN_LABEL), &self.stack) {
            (true, _) => self.allow_command(rule),
            (false, Some(_)) => format!("add {rule} to `network` in the service's `x-prism`"),
            (false, None) => format!("add {rule} to `network` in the workload's file"),
        };
        Some(format!(
            "outbound traffic from {} to {} was blocked; to allow it, {fix}",
            self.name,
            all.join(", ")
        ))
    }

    /// `--network` replaces an app's rules, so the command repeats those that it has.
    fn allow_command(&self, rule: &str) -> String {
        let stated = self.spec.as_ref().map(|spec| &spec["network"]);
        let rules = stated.into_iter().flat_map(|it| match it.as_array() {
            Some(all) => all.as_slice(),
            None => std::slice::from_ref(it),
        });
        let rules = rules.filter_map(|it| it.as_str().filter(|it| *it != "none"));
        let flag = |rule: &str| match rule.contains(['*', '[', '|', ' ', '?', '&']) {
            true => format!(" --network '{rule}'"),
            false => format!(" --network {rule}"),
        };
        let flags = String::from_iter(rules.chain([rule]).map(flag));
        let app = self.labels.get(APP_NAME_LABEL).map(String::as_str);
        let app = app.unwrap_or(self.name.as_str());
        format!("run: prismctl deploy --name {app} --no-build{flags}")
    }
}
