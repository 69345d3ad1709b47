//! Groups failed checks by their cause, so that `doctor` states each cause once.

use prism_runtime::{Capability, DISK_SANDBOX_CAPABILITY};

/// The failed checks that have one cause.
#[derive(Debug)]
pub struct Finding<'a> {
    /// The check that stands for the cause.
    pub lead: &'a Capability,
    /// The other checks.
    pub others: Vec<&'a Capability>,
}

/// The cause of a failed check, named after the check that reports it best.
fn cause<'a>(check: &'a Capability, failed: &[&Capability]) -> &'a str {
    let has_failed = |name| failed.iter().any(|other| feature(other) == name);
    match feature(check) {
        "supervisor" => "sandbox",
        name if is_part_of_sandbox(name) && (has_failed("sandbox") || has_failed("supervisor")) => {
            "sandbox"
        }
        name if name.starts_with("cgroup-") => "cgroup-controllers",
        // Both need a file system that overlayfs can write to.
        "idmapped-mounts" if has_failed(DISK_SANDBOX_CAPABILITY) => DISK_SANDBOX_CAPABILITY,
        // Both are effects of a missing leader.
        "held-work" if has_failed("session") => "session",
        name => name,
    }
}

/// The check's name without the process that ran it, as this machine's server and worker share a kernel.
fn feature(check: &Capability) -> &str {
    let mut roles = ["server-", "worker-"].into_iter();
    let name = roles.find_map(|role| check.name.strip_prefix(role));
    name.unwrap_or(&check.name)
}

fn is_part_of_sandbox(feature: &str) -> bool {
    is_namespace(feature) || ["overlay", "proc", "pidfd", "close-range"].contains(&feature)
}

fn is_namespace(feature: &str) -> bool {
    feature.ends_with("-namespaces")
}

/// Groups the failed checks, in the order of the first check of each cause.
pub fn group(all: &[Capability]) -> Vec<Finding<'_>> {
    let failed = Vec::from_iter(all.iter().filter(|check| !check.works));
    let mut findings: Vec<Finding<'_>> = Vec::new();
    for &check in &failed {
        let own = cause(check, &failed);
        match findings
            .iter_mut()
            .find(|finding| cause(finding.lead, &failed) == own)
        {
            // The finding has the status of its most serious check.
            Some(finding) if check.required && !finding.lead.required => {
                let former = std::mem::replace(&mut finding.lead, check);
                finding.others.push(former);
            }
            Some(finding) => finding.others.push(check),
            None => findings.push(Finding {
                lead: check,
                others: Vec::new(),
            }),
        }
    }
    findings
}

impl Finding<'_> {
    /// Whether the check is reported under another check's name.
    pub fn covers(&self, check: &Capability) -> bool {
        self.others.iter().any(|other| std::ptr::eq(*other, check))
    }

    /// The names of the other checks, each once.
    pub fn other_names(&self) -> Vec<&str> {
        let names = self.others.iter().map(|check| check.name.as_str());
        last_occurrences(names.filter(|name| *name != self.lead.name).collect())
    }

    /// The impacts and fixes of all checks. A clause that several share, such as the fix, comes once.
    pub fn explanation(&self) -> String {
        // The check `sandbox` names the setting that forbids a namespace. Every other feature is
        // probed in a user namespace, so its own advice is wrong if that is missing.
        let lacks_userns = self
            .others
            .iter()
            .any(|it| feature(it) == "user-namespaces");
        let adds_advice = |check: &&&Capability| match feature(check) {
            name if is_namespace(name) => false,
            name => !(lacks_userns && is_part_of_sandbox(name)),
        };
        let checks = [&self.lead]
            .into_iter()
            .chain(self.others.iter().filter(adds_advice));
        last_occurrences(checks.flat_map(|check| check.lost.split("; ")).collect()).join("; ")
    }
}

fn last_occurrences(all: Vec<&str>) -> Vec<&str> {
    let numbered = all.iter().enumerate();
    let last = numbered.filter(|(at, text)| !all[at + 1..].contains(text));
    last.map(|(_, text)| *text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(name: &str, lost: &str) -> Capability {
        Capability {
            name: name.to_owned(),
            works: false,
            found: String::new(),
            lost: lost.to_owned(),
            required: name.ends_with("sandbox"),
        }
    }

    fn leads(names: &[&str]) -> Vec<String> {
        let all = Vec::from_iter(names.iter().map(|name| failed(name, "")));
        Vec::from_iter(group(&all).iter().map(|it| it.lead.name.clone()))
    }

    #[test]
    fn checks_with_one_cause_are_one_finding() {
        for names in [
            &["sandbox", "user-namespaces", "server-overlay"][..],
            &["supervisor", "user-namespaces", "pid-namespaces", "pidfd"],
            &["cgroup-cpu", "cgroup-io", "worker-cgroup-cpuset"],
            &["server-users", "server-users", "worker-users"],
            &["sandbox-on-disk", "idmapped-mounts"],
            &["worker-session", "held-work"],
        ] {
            assert_eq!(leads(names), names[..1]);
        }
    }

    #[test]
    fn separate_causes_stay_separate() {
        let names = ["proc", "idmapped-mounts", "held-work", "cgroups", "users"];
        assert_eq!(leads(&names), names);
    }

    #[test]
    fn a_required_check_leads_its_finding() {
        assert_eq!(leads(&["proc", "server-sandbox"]), ["server-sandbox"]);
    }

    #[test]
    fn a_shared_fix_follows_all_impacts() {
        let all = [
            failed("cgroup-cpu", "no CPU limits; delegate it"),
            failed("cgroup-io", "no I/O limits; delegate it"),
        ];
        assert_eq!(
            group(&all)[0].explanation(),
            "no CPU limits; no I/O limits; delegate it"
        );
    }

    #[test]
    fn a_feature_adds_its_advice_only_if_user_namespaces_work() {
        let all = [
            failed("sandbox", "no sandboxes"),
            failed("overlay", "load the module"),
            failed("user-namespaces", "no user namespaces"),
        ];
        let explain = |all| group(all)[0].explanation();
        assert_eq!(explain(&all[..2]), "no sandboxes; load the module");
        assert_eq!(explain(&all), "no sandboxes");
    }
}
