//! Tests backups, moves and recovery of volumes. Each script has its own network namespace.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};
use crate::services::{HELPERS, SHUTDOWN};
use crate::workloads::script;

every_test!(group(stacks), needs(namespaces));

const RESTIC: &str = "/opt/prism-test/restic/bin/restic";
const MINIO: &str = "/opt/prism-test/servers/bin/minio";

fn run(account: &str, name: &str) {
    // The ordinary account may be unable to read the checkout.
    let prepare = format!(
        "cp -r '{}'/* '{}' '{}' .",
        TestEnv::repo("test/e2e/tests/volume_backups"),
        TestEnv::repo("docs/how-to/database.md"),
        TestEnv::repo("examples/postgres-standby"),
    );
    let lines =
        format!("{HELPERS}restic={RESTIC} minio={MINIO}\n. ./helpers.sh\n. ./{name}.sh{SHUTDOWN}");
    on_machine_as(account, &prepare, &script(&lines));
}

#[test]
#[needs(restic)]
fn prism_and_restic_restore_owners_links_and_holes() {
    run(AS_ROOT, "restore");
}

#[test]
#[long]
#[needs(root, restic)]
fn an_ordinary_account_backs_up_and_restores() {
    run(AS_USER, "restore");
}

#[test]
#[long]
#[needs(root)]
fn a_cluster_restore_finds_volumes_newer_than_its_state() {
    run(AS_ROOT, "later-volumes");
}

#[test]
#[long]
#[needs(root)]
fn a_cluster_restore_searches_a_repository_that_was_added_later() {
    run(AS_ROOT, "later-repository");
}

#[test]
#[long]
#[needs(root)]
fn a_cluster_restore_refuses_a_damaged_namespace() {
    run(AS_ROOT, "damaged-namespace");
}

#[test]
#[needs(restic)]
fn a_check_finds_a_bad_sector_and_the_next_backup_repairs_it() {
    run(AS_ROOT, "damaged-pack");
}

#[test]
fn a_volume_from_a_disk_snapshot_is_held() {
    run(AS_ROOT, "rolled-back");
}

#[test]
#[long]
fn a_volume_from_a_disk_snapshot_waits_for_its_unavailable_repository() {
    run(AS_ROOT, "unavailable-repository");
}

#[test]
fn a_paused_hook_does_not_run_until_its_schedule_is_set_again() {
    run(AS_ROOT, "hook-paused");
}

#[test]
fn a_failed_hook_reveals_no_secret() {
    run(AS_ROOT, "hook-secret");
}

#[test]
fn archives_are_compatible_with_gnu_tar() {
    run(AS_ROOT, "archives");
}

#[test]
fn an_ordinary_account_exports_and_imports() {
    run(AS_USER, "archives");
}

#[test]
#[needs(root)]
fn bad_input_leaves_the_volume_untouched() {
    run(AS_ROOT, "bad-input");
}

#[test]
fn a_move_and_a_drain_keep_every_write() {
    run(AS_ROOT, "move");
}

#[test]
fn an_ordinary_account_moves_and_drains() {
    run(AS_USER, "move");
}

#[test]
#[long]
#[needs(root)]
fn a_lost_node_is_recovered_and_never_serves_its_stale_copy() {
    run(AS_ROOT, "node-loss");
}

#[test]
#[long]
#[needs(root, procps)]
fn a_killed_backup_thaws_the_service() {
    run(AS_ROOT, "killed");
}

#[test]
#[long]
#[needs(root, procps)]
fn an_ordinary_accounts_killed_backup_thaws_the_service() {
    run(AS_USER, "killed");
}

#[test]
#[long]
#[needs(root, restic)]
fn a_schedule_runs_its_hook_and_expires_old_backups() {
    run(AS_ROOT, "schedule");
}

#[test]
#[long]
#[needs(root, iptables, jq, minio, restic, stack_example)]
fn the_example_stack_survives_moves_and_the_loss_of_every_disk() {
    run(AS_ROOT, "stack");
}

#[test]
#[long]
#[needs(root)]
fn no_copy_fills_a_nodes_disk() {
    run(AS_ROOT, "full-disk");
}

#[test]
#[long]
#[needs(root)]
fn a_drain_moves_a_stopped_sandbox() {
    run(AS_ROOT, "sandbox-drain");
    run(AS_USER, "sandbox-drain");
}

#[test]
#[long]
#[needs(root)]
fn a_move_fails_if_its_service_crashes_on_the_target() {
    run(AS_ROOT, "move-crash");
}

#[test]
#[long]
#[needs(root)]
fn backed_up_data_waits_for_a_leader_until_its_start_is_forced() {
    run(AS_ROOT, "held-start");
}

#[test]
#[long]
#[needs(root)]
fn a_drill_restores_the_workload_of_a_later_volume() {
    run(AS_ROOT, "later-workload");
}

#[test]
#[needs(root)]
fn a_node_with_a_full_disk_is_backed_up_at_one_instant() {
    run(AS_ROOT, "full-node");
}

#[test]
#[long]
#[needs(root, postgres, tun)]
fn a_promoted_standby_has_every_committed_row() {
    run(AS_ROOT, "standby");
}

#[test]
#[needs(root)]
fn a_leader_with_a_nearly_full_disk_backs_up_the_cluster() {
    run(AS_ROOT, "full-leader");
}
