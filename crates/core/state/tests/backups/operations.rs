//! Tests the queue and the life cycle of operations.

use super::*;

#[test]
fn operations_on_one_volume_run_in_turn() {
    let mut w = world();
    let first = start_backup(&mut w);
    let second = queue(&mut w, OperationKind::Export, db());
    queue(&mut w, OperationKind::Export, db());
    assert!(w.reloaded().startable_operations().is_empty());
    assert_eq!(w.err(BackupCommand::Start(second)).reason, Reason::Conflict);
    w.ok(failure(first));
    assert_eq!(w.state.startable_operations(), [second]);
}

#[test]
fn a_node_runs_two_automatic_operations_at_once() {
    let (mut w, keys) = (world(), [DB, "default.b", "default.c"]);
    w.ok(report(0, &keys));
    for key in keys {
        queue(
            &mut w,
            OperationKind::Export,
            DataSubject::Volume(key.to_owned()),
        );
    }
    assert_eq!(w.state.startable_operations().len(), 2);
}

#[test]
fn a_queued_operation_is_cancelled_at_once() {
    let mut w = world();
    let id = queue(&mut w, OperationKind::Export, db());
    w.ok(BackupCommand::Cancel(id));
    assert_eq!(
        w.state.operation(id).unwrap().state,
        OperationState::Cancelled
    );
}

#[test]
fn a_cancelled_operation_cannot_commit() {
    let mut w = world();
    let id = start_backup(&mut w);
    w.ok(BackupCommand::Cancel(id));
    assert_eq!(w.err(BackupCommand::Commit(id)).reason, Reason::Cancelled);
}

#[test]
fn a_committed_operation_cannot_be_cancelled() {
    let mut w = world();
    let id = start_backup(&mut w);
    w.ok(BackupCommand::Commit(id));
    assert_eq!(w.err(BackupCommand::Cancel(id)).reason, Reason::WrongState);
}

#[test]
fn the_history_is_bounded() {
    let mut w = world();
    for _ in 0..510 {
        let id = queue(&mut w, OperationKind::Export, db());
        w.ok(BackupCommand::Cancel(id));
        w.advance(MINUTE);
    }
    assert_eq!(w.state.operations().count(), 500);
}
