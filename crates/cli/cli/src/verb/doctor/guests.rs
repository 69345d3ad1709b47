//! Reports on KVM and the virtual machine monitors. Sandboxes need neither, so they are listed apart.

use prism_local_runs::backend::LocalBackend;
use prism_runtime::Capability;

use super::show::paragraph;
use crate::output::{Column, Table};

const KINDS: [&str; 2] = [prism_spec::VmSpec::KIND, prism_spec::MicroVmSpec::KIND];

/// Blocking.
pub fn checks(local: &dyn LocalBackend) -> Vec<Capability> {
    match local.probe_guests() {
        Ok(checks) => checks,
        Err(lost) => vec![Capability {
            name: "settings".to_owned(),
            works: false,
            found: String::new(),
            lost,
            required: false,
        }],
    }
}

pub fn table(all: &[Capability]) -> Table {
    let mut table = Table::new([
        ("virtual machines", Column::Whole),
        ("status", Column::Whole),
        ("found", Column::Cut),
    ]);
    for (check, found) in rows(all) {
        let status = if check.works { "ok" } else { "unavailable" };
        table.row([check.name.as_str(), status, found]);
    }
    table
}

/// Whether `check` failed because of `other`. Each probe quotes the errors of those that it depends on.
fn is_caused_by(check: &Capability, other: &Capability) -> bool {
    !check.works && !other.works && check.lost.contains(&other.lost)
}

fn is_kind(check: &Capability) -> bool {
    KINDS.contains(&check.name.as_str())
}

/// The checks to list, with their last cell. Leaves out a monitor that fails because of an earlier
/// check, and the reasons that [`problems`] gives.
fn rows(all: &[Capability]) -> Vec<(&Capability, &str)> {
    let mut rows = Vec::new();
    for (at, check) in all.iter().enumerate() {
        if check.works {
            rows.push((check, check.found.as_str()));
        } else if is_kind(check) || !all[..at].iter().any(|it| is_caused_by(check, it)) {
            let is_explained = all.iter().any(|it| is_kind(it) && is_caused_by(it, check));
            rows.push((
                check,
                if is_explained {
                    "see below"
                } else {
                    &check.lost
                },
            ));
        }
    }
    rows
}

/// Why each kind of guest cannot run, in full, because the table cuts long lines.
pub fn problems(all: &[Capability], columns: Option<usize>) -> String {
    let failed = Vec::from_iter(all.iter().filter(|check| !check.works && is_kind(check)));
    let mut shown = String::new();
    for same in failed.chunk_by(|a, b| is_caused_by(a, b) || is_caused_by(b, a)) {
        let names = Vec::from_iter(same.iter().map(|check| check.name.as_str())).join(" and ");
        let reasons = same.iter().map(|check| check.lost.as_str());
        let reason = reasons.max_by_key(|it| it.len()).unwrap_or_default();
        shown += &paragraph(&format!("{names} unavailable: {reason}"), columns);
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_cause_is_explained_once() {
        let all = [
            ("kvm", "no KVM"),
            ("firecracker", "firecracker needs KVM: no KVM"),
            ("qemu", "no KVM; enable it"),
            ("libvirt", "not selected"),
            ("vm", "no KVM; enable it"),
            ("microvm", "no KVM; enable it"),
        ]
        .map(|(name, lost)| Capability {
            name: name.to_owned(),
            works: false,
            found: String::new(),
            lost: lost.to_owned(),
            required: false,
        });
        let rows = rows(&all).into_iter();
        assert_eq!(
            Vec::from_iter(rows.map(|(check, found)| format!("{}: {found}", check.name))),
            [
                "kvm: see below",
                "libvirt: not selected",
                "vm: see below",
                "microvm: see below"
            ]
        );
        assert_eq!(
            problems(&all, None),
            "\nvm and microvm unavailable: no KVM; enable it\n"
        );
    }
}
