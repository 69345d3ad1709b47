//! Plants lost data and ineffective faults, and expects the checkers to report them.

use prism_chaos::database::{DatabaseFault, FaultEffect, FaultViolation};
use prism_chaos::ledger::{DataViolation, Ledger, check};

/// Stores writes 0 to 4, of which 2 is not acknowledged, and checks them after `damage`.
fn check_after(damage: impl FnOnce(&mut Vec<(u64, String)>)) -> Result<(), DataViolation> {
    let ledger = Ledger::default();
    let mut stored = Vec::new();
    for outcome in [Ok(()), Ok(()), Err(()), Ok(()), Ok(())] {
        let result = ledger.write(|number, content| {
            stored.push((number, content.to_owned()));
            outcome
        });
        assert_eq!(result, outcome);
    }
    damage(&mut stored);
    check(&ledger.acknowledged(), &stored)
}

#[test]
fn an_unacknowledged_write_may_be_complete_partial_or_missing() {
    assert_eq!(check_after(|_| {}), Ok(()));
    assert_eq!(check_after(|stored| stored[2].1.clear()), Ok(()));
    assert_eq!(check_after(|stored| drop(stored.remove(2))), Ok(()));
}

#[test]
fn lost_writes_are_reported() {
    assert_eq!(
        check_after(|stored| stored.truncate(4)),
        Err(DataViolation::Lost(vec![4]))
    );
    assert_eq!(
        check_after(Vec::clear),
        Err(DataViolation::Lost(vec![0, 1, 3, 4]))
    );
}

#[test]
fn the_content_of_another_write_is_reported() {
    let result = check_after(|stored| stored[1].1 = stored[0].1.clone());
    assert_eq!(result, Err(DataViolation::Corrupted(1)));
}

#[test]
fn a_duplicate_is_reported() {
    let result = check_after(|stored| stored.push(stored[3].clone()));
    assert_eq!(result, Err(DataViolation::Duplicated(3)));
}

const UNDISTURBED: FaultEffect = FaultEffect {
    starts: 0,
    failed_writes: 0,
    disk_errors: 0,
    rows_after: 1,
};
const RESTARTED: FaultEffect = FaultEffect {
    starts: 1,
    failed_writes: 1,
    ..UNDISTURBED
};

#[test]
fn a_fault_that_misses_the_database_is_reported() {
    for fault in [
        DatabaseFault::Update,
        DatabaseFault::UpdateKillLeader,
        DatabaseFault::UpdateKillDaemon,
        DatabaseFault::Drain,
        DatabaseFault::KillNode,
        DatabaseFault::Partition,
        DatabaseFault::PartitionUpdate,
        DatabaseFault::FullDisk,
        DatabaseFault::RevertDisk,
    ] {
        assert_eq!(
            UNDISTURBED.check(Some(fault)),
            Err(FaultViolation::Missed),
            "{fault:?}"
        );
    }
}

#[test]
fn a_needless_restart_is_reported() {
    assert_eq!(RESTARTED.check(Some(DatabaseFault::KillNode)), Ok(()));
    for fault in [
        None,
        Some(DatabaseFault::KillDaemon),
        Some(DatabaseFault::Partition),
    ] {
        assert_eq!(
            RESTARTED.check(fault),
            Err(FaultViolation::Restarted),
            "{fault:?}"
        );
    }
}

#[test]
fn writes_that_do_not_resume_are_reported() {
    let effect = FaultEffect {
        rows_after: 0,
        ..RESTARTED
    };
    assert_eq!(
        effect.check(Some(DatabaseFault::Drain)),
        Err(FaultViolation::WritesStopped)
    );
}
