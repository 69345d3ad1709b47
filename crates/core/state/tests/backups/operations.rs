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

fn backup_kind() -> OperationKind {
    OperationKind::Backup {
        repository: name("main"),
        hook: None,
    }
}

#[test]
fn a_move_waits_for_no_backups_of_other_volumes_nor_for_a_queued_one() {
    let mut w = world();
    w.ok(report(0, &[DB, "default.b", "default.c"]));
    for key in ["default.b", "default.c"] {
        let id = queue(&mut w, backup_kind(), DataSubject::Volume(key.to_owned()));
        w.ok(BackupCommand::Start(id));
    }
    queue(&mut w, backup_kind(), db());
    let relocation = queue(&mut w, OperationKind::Move { to: None }, db());
    assert_eq!(w.state.startable_operations(), [relocation]);
}

#[test]
fn a_backup_that_can_start_goes_before_a_later_move() {
    let mut w = world();
    let backup = queue(&mut w, backup_kind(), db());
    queue(&mut w, OperationKind::Move { to: None }, db());
    assert_eq!(w.state.startable_operations(), [backup]);
}

#[test]
fn only_a_scheduled_backup_gives_way_to_an_operation_that_replaces_its_data() {
    let mut w = world();
    let id = start_backup(&mut w);
    let import = OperationKind::Import {
        to: None,
        size: None,
        stop: false,
    };
    let import = queue(&mut w, import, db());
    let mut backup = w.state.operation(id).unwrap().clone();
    assert_eq!(w.state.operation_blocked_by(&backup).unwrap().id, import);
    backup.automatic = false;
    assert_eq!(w.state.operation_blocked_by(&backup), None);
}
