//! Tests that only a stop or a removal interrupts an `update.before` hook.

use prism_state::WorkloadChange;
use prism_types::*;

use crate::cluster::*;

fn migrating(deadline: &str) -> (TestCluster, InstanceId) {
    let mut cluster = TestCluster::running(&[8], spec("a", 1));
    cluster.roll_out(spec_with(
        "b",
        &format!("update: {{before: [slow], deadline: {deadline}}}"),
    ));
    let hook = cluster.with_role(InstanceRole::Hook)[0].id;
    (cluster, hook)
}

/// Checks that the hook still runs and that no other has started, and lets it exit.
fn finish(cluster: &mut TestCluster, hook: InstanceId, code: i32) {
    cluster.settle();
    assert_eq!(
        cluster.state.instance(hook).unwrap().state,
        InstanceState::Running
    );
    assert_eq!(cluster.with_role(InstanceRole::Hook).len(), 1);
    let mut report = RunReport::not_started(cluster.now, "");
    (report.exit, report.cause) = (ExitStatus::Code(code), StopCause::None);
    cluster.report(hook, InstancePhase::Exited(report));
    cluster.settle();
}

#[test]
fn a_newer_revision_waits_for_the_running_hook() {
    let (mut cluster, hook) = migrating("1h");
    cluster.roll_out(spec_with("c", "update: {before: [migrate], deadline: 10s}"));
    assert!(
        cluster
            .workload()
            .rollout
            .waiting
            .as_ref()
            .unwrap()
            .contains("workload stop web")
    );
    finish(&mut cluster, hook, 0);
    assert_eq!(cluster.serving(), [(0, "c")]);
}

#[test]
fn a_rollback_and_a_restart_wait_for_the_running_hook() {
    for change in [
        WorkloadChange::Rollback { to: None },
        WorkloadChange::Restart {
            secret_versions: Default::default(),
        },
    ] {
        let (mut cluster, hook) = migrating("1h");
        cluster.change(change);
        finish(&mut cluster, hook, 0);
        assert_eq!(cluster.workload().rollout.waiting, None);
    }
}

#[test]
fn an_overdue_hook_is_reported_and_its_exit_decides_the_rollout() {
    for (code, phase) in [(0, RolloutPhase::Complete), (1, RolloutPhase::RolledBack)] {
        let (mut cluster, hook) = migrating("10s");
        assert_eq!(cluster.failure(), Some(WorkloadReason::HookFailed));
        finish(&mut cluster, hook, code);
        assert_eq!(cluster.phase(), phase);
    }
}

#[test]
fn a_stop_ends_a_hung_hook() {
    let (mut cluster, _) = migrating("10s");
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    assert_eq!(cluster.active().count(), 0);
}
