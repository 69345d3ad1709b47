//! Tests that only an operator can make a backup expire sooner than its original schedule would.

use super::*;

/// Takes a backup after `wait`, and returns whether `key` has then expired.
fn expires_after(w: &mut World, wait: u64, key: &BackupKey) -> bool {
    w.advance(wait);
    back_up(w);
    w.state.expired_backups(&db(), w.now).contains(key)
}

fn cluster_schedule(last: u32) -> BackupCommand {
    schedule(|it| {
        it.scope = BackupScope::Cluster;
        it.retention.last = last;
        it.is_set_by_operator = true;
    })
}

#[test]
fn a_backup_keeps_its_terms_when_the_volume_comes_under_a_shorter_policy() {
    let mut w = world();
    w.ok(schedule(|it| it.retention.last = 2));
    let first = back_up(&mut w);
    w.ok(cluster_schedule(1));
    w.ok(BackupCommand::RemovePolicy(BackupScope::Subject(db())));
    assert!(!expires_after(&mut w, HOUR, &first));
    assert!(expires_after(&mut w, HOUR, &first));
}

#[test]
fn early_runs_do_not_displace_a_backup() {
    for is_set_by_operator in [false, true] {
        let mut w = world();
        w.ok(schedule(|it| it.is_set_by_operator = is_set_by_operator));
        let first = back_up(&mut w);
        assert!(!expires_after(&mut w, MINUTE, &first));
        assert!(expires_after(&mut w, HOUR, &first));
    }
}

#[test]
fn an_extension_of_the_original_policy_follows_the_backup() {
    let mut w = world();
    w.ok(cluster_schedule(1));
    let first = back_up(&mut w);
    w.ok(cluster_schedule(2));
    w.ok(schedule(|_| {}));
    assert!(!expires_after(&mut w, HOUR, &first));
}

#[test]
fn an_operator_shortens_terms_through_the_original_or_the_volumes_policy() {
    for change in [
        cluster_schedule(1),
        schedule(|it| it.is_set_by_operator = true),
    ] {
        let mut w = world();
        w.ok(cluster_schedule(5));
        let first = back_up(&mut w);
        w.ok(change);
        assert!(expires_after(&mut w, HOUR, &first));
    }
}

#[test]
fn a_backup_taken_without_a_policy_is_kept() {
    let mut w = world();
    let first = back_up(&mut w);
    w.ok(cluster_schedule(1));
    assert!(!expires_after(&mut w, HOUR, &first));
}
