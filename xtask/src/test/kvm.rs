//! The `kvm` group: runs `test/kvm/run.sh` with the monitors that this host supplies.

use std::process::Command;

use anyhow::Result;

use super::report::Outcome;
use super::session::Session;
use super::skips::SkippedTest;
use super::{host, machines};

/// The monitors that no distribution packages, and the variables with the paths of their programs.
const OPTIONAL_MONITORS: [(&str, &str); 2] = [
    ("firecracker", "PRISM_TEST_FIRECRACKER"),
    ("cloud-hypervisor", "PRISM_TEST_CLOUD_HYPERVISOR"),
];
const TOOLS: &[&str] = &[
    "qemu-system-x86_64",
    "mke2fs",
    "/bin/busybox",
    "/opt/prism-test/guests/debian.qcow2",
];

/// Why this host cannot run the group, if it cannot.
pub fn unavailable(session: &Session<'_>) -> Option<String> {
    if std::env::consts::ARCH != "x86_64" {
        return Some("the guests are x86-64, and this host is not".to_owned());
    }
    host::root(session).or_else(|| host::missing(TOOLS))
}

/// Boots the VM and runs the checks in it. A monitor without a program is an optional skip.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    let mut command = Command::new(session.repo.root.join("test/kvm/run.sh"));
    command
        .arg(&session.built()?.binaries)
        .arg("qemu")
        .env("TMPDIR", session.directory()?);
    let mut skipped = 0;
    for (monitor, variable) in OPTIONAL_MONITORS {
        if let Some(program) = std::env::var_os(variable).filter(|path| !path.is_empty()) {
            command.arg(format!("{monitor}={}", program.display()));
        } else {
            skipped += 1;
            session.skips.add(SkippedTest {
                label: format!("kvm {monitor}"),
                reason: format!("set {variable} to the path of its program"),
                optional: true,
            });
        }
    }
    let mut outcome = session
        .guest_slots
        .run(|| machines::run_checks(session, "kvm", &mut command))?;
    if let Outcome::Ran { counts, .. } = &mut outcome {
        counts.skipped += skipped;
    }
    Ok(outcome)
}
