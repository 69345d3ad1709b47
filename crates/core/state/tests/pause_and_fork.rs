//! The lifetime of paused sandboxes, and the admission of forks.

use std::sync::Arc;

use prism_state::*;
use prism_types::*;

use crate::common::*;

/// A sandbox with a lifetime of one minute.
fn running() -> (World, InstanceId) {
    let mut w = World::for_workloads();
    let (id, spec) = (sandbox_id(1), Arc::new(sandbox_spec(Some("box"))));
    w.ok(Command::CreateSandbox { id, spec });
    w.run_instance(id);
    (w, id)
}

fn report(w: &mut World, id: InstanceId, paused: bool) {
    let status = InstanceStatus::new(1, InstancePhase::Running { since: w.now });
    w.report_status(id, InstanceStatus { paused, ..status });
}

fn fork(id: InstanceId, count: u64) -> Command {
    Command::ForkSandbox {
        id,
        snapshot: "base".to_owned(),
        copies: (2..2 + count).map(sandbox_id).collect(),
    }
}

#[test]
fn the_lifetime_stops_during_a_pause() {
    let (mut w, id) = running();
    w.pass(20_000);
    report(&mut w, id, true);
    w.pass(600_000);
    assert!(w.reloaded().instance(id).unwrap().pause.is_some());
    report(&mut w, id, false);
    assert_eq!(w.instance(id).expires, Some(w.now.after(Millis(40_000))));
}

#[test]
fn a_lifetime_set_during_a_pause_counts_from_the_resume() {
    let (mut w, id) = running();
    report(&mut w, id, true);
    let until = Some(w.now.after(Millis(5_000)));
    w.ok(Command::SetSandboxTimeout { id, until });
    w.pass(10_000);
    report(&mut w, id, false);
    assert_eq!(w.instance(id).expires, Some(w.now.after(Millis(5_000))));
}

#[test]
fn the_files_of_a_sandbox_lost_during_a_pause_expire() {
    let (mut w, id) = running();
    report(&mut w, id, true);
    w.report_phase(id, 1, InstancePhase::Gone);
    assert_eq!(w.instance(id).pause, None);
    assert!(w.instance(id).due().is_some());
}

#[test]
fn copies_start_on_the_same_node_without_the_name() {
    let (mut w, id) = running();
    w.ok(fork(id, 2));
    w.check();
    for copy in [2, 3].map(|n| w.instance(sandbox_id(n))) {
        assert_eq!(copy.node, w.instance(id).node);
        assert_eq!(copy.spec.snapshot(), Some("base"));
        assert_eq!(copy.spec.name, None);
    }
}

#[test]
fn a_fork_beyond_the_capacity_creates_nothing() {
    let (mut w, id) = running();
    assert_eq!(w.err(fork(id, 1_000)).reason, Reason::WrongState);
    assert_eq!(w.state.sandboxes().count(), 1);
}

#[test]
fn all_copies_count_against_the_quota() {
    let (mut w, id) = running();
    w.ok(namespace(
        "default",
        Quota {
            sandboxes: Some(3),
            ..Quota::default()
        },
    ));
    assert_eq!(w.err(fork(id, 3)).cause, Some(FailureCause::QuotaExceeded));
    w.ok(fork(id, 2));
}
