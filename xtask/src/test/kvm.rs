//! The `kvm` group: runs `test/kvm/run.sh` with the monitors that this host supplies.

use std::process::Command;

use anyhow::{Context, Result};

use super::machines;
use super::outcome::Outcome;
use super::session::Session;
use super::tools::{HostView, Needs};

/// The monitors that no distribution packages, and the variables with the paths of their programs.
const OPTIONAL_MONITORS: [(&str, &str); 2] = [
    ("firecracker", "PRISM_TEST_FIRECRACKER"),
    ("cloud-hypervisor", "PRISM_TEST_CLOUD_HYPERVISOR"),
];
const TOOLS: &[&str] = &["qemu", "busybox", "e2fsprogs"];

/// Boots the VM and runs the checks in it. A monitor without a program is an optional skip.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    session.with_tools("kvm", 1, &Needs::of(TOOLS)?, |view| boot(session, view))
}

fn boot(session: &Session<'_>, view: &HostView) -> Result<Outcome> {
    let mut command = Command::new(session.repo.root.join("test/kvm/run.sh"));
    command
        .arg(&session.built()?.binaries)
        .arg("qemu")
        .env("TMPDIR", session.directory()?);
    let mut skipped = 0;
    for (monitor, variable) in OPTIONAL_MONITORS {
        if let Some(program) = std::env::var_os(variable).filter(|path| !path.is_empty()) {
            // The view could hide the original.
            let copy = session.directory()?.join(monitor);
            std::fs::copy(&program, &copy).with_context(|| format!("{variable}={program:?}"))?;
            command.arg(format!("{monitor}={}", copy.display()));
        } else {
            skipped += 1;
            let reason = format!("set {variable} to the path of its program");
            session
                .skips
                .add_optional(&format!("kvm {monitor}"), reason);
        }
    }
    let mut outcome = session
        .guest_slots
        .run(|| machines::run_checks(session, "kvm", &mut view.confine(&command)))?;
    outcome.counts.skipped += skipped;
    Ok(outcome)
}
