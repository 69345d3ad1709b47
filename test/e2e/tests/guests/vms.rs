//! Tests `kind: vm` with the scripts in `vms/`, each in a network namespace without a route out.
//!
//! The namespace has no `/dev/kvm`, so the guests are always emulated.

use std::fs;

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use super::{GUESTS, shell_settings};
use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};
use crate::services::{HELPERS, SHUTDOWN};
use crate::workloads::script;

every_test!(needs(namespaces));

/// Runs `prepare` as root, then the named scripts behind the command prefix `launcher`.
fn run_with(launcher: &str, prepare: &str, scripts: &[&str]) {
    let tiny = TestEnv::repo("test/guests/tiny.sh");
    let mut lines = format!(
        "guests={GUESTS} tiny='{tiny}'\n{}{HELPERS}",
        shell_settings()
    );
    for name in ["helpers"].iter().chain(scripts) {
        let path = TestEnv::repo(&format!("test/e2e/tests/guests/vms/{name}.sh"));
        lines += &fs::read_to_string(path).expect("the script exists");
    }
    let prepare = format!("mkdir images; '{tiny}' count images/count\n{prepare}");
    on_machine_as(launcher, &prepare, &script(&(lines + SHUTDOWN)));
}

fn on_qemu(script: &str) {
    run_with(AS_ROOT, "", &[script]);
}

fn on_libvirt(scripts: &[&str]) {
    let launcher = format!("'{}' ", TestEnv::repo("test/guests/with-libvirt.sh"));
    // libvirt runs QEMU as another user, who must reach the data directory.
    // It also fails on mounts that are hidden under the namespace's own `/dev`.
    let prepare = "mkdir s1; chmod 755 .. . s1; export PRISM_LIBVIRT_URI=qemu:///system
mount --move /dev ../dev; umount -Rl /dev; mount --move ../dev /dev";
    run_with(&launcher, prepare, scripts);
}

#[test]
#[long]
#[needs(curl, iproute2, openssl, procps, ssh)]
fn debian_boots_survives_crashes_and_is_removed_on_qemu() {
    let world = include_str!("../attachments/world.sh");
    run_with(AS_ROOT, world, &["debian", "debian-qemu"]);
}

#[test]
#[long]
#[needs(libvirt, openssl, procps, ssh)]
fn debian_boots_survives_crashes_and_is_removed_on_libvirt() {
    on_libvirt(&["debian", "debian-libvirt"]);
}

#[test]
#[long]
#[needs(libvirt, openssl, procps)]
fn libvirt_ports_outlive_prismd_and_are_healed() {
    on_libvirt(&["libvirt-ports"]);
}

#[test]
#[long]
#[needs(libvirt, openssl, procps)]
fn libvirt_volumes_outlive_prismd() {
    on_libvirt(&["libvirt-volumes"]);
}

#[test]
#[long]
#[needs(libvirt, openssl)]
fn libvirt_refuses_settings_that_it_cannot_enforce() {
    on_libvirt(&["libvirt-refusals"]);
}

#[test]
#[needs(grpcurl, libvirt, procps)]
fn the_persys_spec_runs_over_grpc_on_libvirt() {
    on_libvirt(&["persys"]);
}

#[test]
#[needs(iproute2, openssl, procps)]
fn an_ordinary_accounts_vm_outlives_prismd_and_is_healed() {
    run_with(AS_USER, "", &["healing"]);
}

#[test]
#[needs(iproute2, openssl, procps)]
fn a_vm_returns_on_its_disk_after_a_host_reboot() {
    on_qemu("reboot");
}

#[test]
#[needs(iproute2, openssl, procps)]
fn an_edit_keeps_and_grows_the_disk() {
    on_qemu("edit");
}

#[test]
#[needs(iproute2, openssl)]
fn a_snapshot_restores_the_disk() {
    on_qemu("snapshots");
}

#[test]
#[long]
#[needs(openssl, procps)]
fn the_backup_of_a_running_vm_boots() {
    on_qemu("backup");
}

#[test]
#[needs(iproute2, openssl, procps)]
fn a_drained_vm_waits_for_the_node_with_its_disk() {
    on_qemu("drain");
}

#[test]
#[needs(iproute2, openssl, procps)]
fn a_vm_runs_where_its_pool_has_space() {
    on_qemu("pools");
}

#[test]
#[needs(curl, iproute2, openssl)]
fn the_cli_and_dashboard_show_emulation() {
    on_qemu("emulation");
}

#[test]
#[needs(iproute2, openssl, procps)]
fn a_wrong_digest_leaves_nothing_behind() {
    on_qemu("wrong-digest");
}
