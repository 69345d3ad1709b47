//! Tests backups that are much smaller than their predecessors.

use super::*;

/// Takes hourly backups of these sizes, and applies retention after each.
fn with_sizes(sizes: &[u64]) -> World {
    let mut w = scheduled();
    sizes.iter().for_each(|bytes| add(&mut w, *bytes));
    w
}

fn add(w: &mut World, bytes: u64) {
    pass(w, HOUR);
    back_up_with(w, |it| it.bytes = bytes);
    let expired = w.state.expired_backups(&db(), w.now);
    w.ok(BackupCommand::RemoveBackups(expired));
}

fn outcome(w: &World) -> (Vec<u64>, bool) {
    let sizes = w.state.backups_of(&db()).iter().map(|it| it.bytes);
    (
        sizes.collect(),
        has_condition(w, ConditionKind::BackupShrank),
    )
}

#[test]
fn the_backup_before_a_shrink_outlasts_retention() {
    assert_eq!(outcome(&with_sizes(&[900, 0, 0, 0])), (vec![900, 0], true));
}

#[test]
fn gradual_and_small_losses_are_ordinary() {
    for sizes in [
        [4 << 20, 3 << 20, 2 << 20, 1 << 20],
        [9_000, 9_000, 9_000, 10],
    ] {
        assert_eq!(outcome(&with_sizes(&sizes)), (vec![sizes[3]], false));
    }
}

#[test]
fn the_return_of_the_data_ends_the_condition() {
    let w = with_sizes(&[1 << 20, 0, 1 << 20]);
    assert_eq!(outcome(&w), (vec![1 << 20], false));
}

#[test]
fn an_accepted_shrink_lets_the_larger_backup_expire() {
    let mut w = with_sizes(&[1 << 20, 5]);
    w.ok(BackupCommand::Accept(db()));
    add(&mut w, 5);
    assert_eq!(outcome(&w), (vec![5], false));
}

#[test]
fn a_shrink_is_noticed_in_a_backup_that_only_a_listing_found() {
    let mut w = with_sizes(&[1 << 20]);
    pass(&mut w, HOUR);
    let interrupted = BackupRecord {
        bytes: 0,
        ..entry(Id(99), w.now)
    };
    w.ok(BackupCommand::AddBackups(vec![interrupted]));
    assert!(has_condition(&w, ConditionKind::BackupShrank));
}

#[test]
fn a_restore_of_the_smaller_backup_names_the_larger_one() {
    let w = with_sizes(&[900, 0, 0]);
    let [larger, latest] = w.state.backups_of(&db()) else {
        panic!("two backups are kept");
    };
    let warning = w.state.shrunk_backup_warning(&latest.key).unwrap();
    assert!(warning.contains(&format!("--backup {:.12}", larger.key.id)));
}
