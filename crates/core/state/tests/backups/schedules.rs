//! Tests when backups are due, and their conditions.

use super::*;

fn due(w: &World) -> Vec<DataSubject> {
    w.state
        .due_backups(w.now)
        .0
        .into_iter()
        .flat_map(|it| it.subjects)
        .collect()
}

fn wait(w: &World) -> u64 {
    w.state
        .backup_status(&db(), w.now)
        .unwrap()
        .next
        .since(w.now)
        .0
}

fn conditions(w: &World) -> Vec<String> {
    w.state
        .derive_conditions(w.now)
        .iter()
        .map(|it| it.key.to_string())
        .collect()
}

fn cron(text: &str) -> BackupTiming {
    BackupTiming::Cron {
        cron: text.to_owned(),
        time_zone: "UTC".to_owned(),
    }
}

#[test]
fn an_interval_starts_at_once_and_repeats() {
    let mut w = scheduled();
    assert_eq!(due(&w), [db()]);
    back_up(&mut w);
    assert!(due(&w).is_empty());
    w.advance(5 * HOUR);
    assert_eq!(due(&w), [db()]);
    start_backup(&mut w);
    assert!(due(&w).is_empty());
}

#[test]
fn a_cron_schedule_waits_for_its_time() {
    let mut w = world();
    w.now = TimeMs(20_000 * 24 * HOUR);
    w.ok(schedule(|it| it.timing = cron("0 3 * * *")));
    assert_eq!(wait(&w), 3 * HOUR);
}

#[test]
fn invalid_schedules_are_refused() {
    for command in [
        schedule(|it| it.timing = cron("often")),
        schedule(|it| it.timing = BackupTiming::Every(Millis(0))),
        schedule(|it| it.retention.last = 0),
        schedule(|it| it.retention.daily = u32::MAX),
        schedule(|it| it.hook = Some(String::new())),
    ] {
        assert_eq!(world().err(command).reason, Reason::Invalid);
    }
}

#[test]
fn a_cluster_schedule_covers_volumes_and_the_cluster() {
    let mut w = world();
    w.ok(schedule(|it| it.scope = BackupScope::Cluster));
    assert_eq!(due(&w), [db(), DataSubject::Cluster]);
}

#[test]
fn a_volumes_schedule_overrides_the_clusters() {
    let mut w = scheduled();
    w.ok(schedule(|it| it.scope = BackupScope::Cluster));
    assert_eq!(
        w.state.backup_policy_for(&db()).unwrap().scope,
        BackupScope::Subject(db())
    );
}

#[test]
fn failures_are_retried_with_a_backoff() {
    let mut w = scheduled();
    for minutes in [1, 2, 4, 8, 16, 32, 60] {
        fail_backup(&mut w);
        assert_eq!(wait(&w), minutes * MINUTE);
    }
}

#[test]
fn a_cancelled_backup_waits_for_the_next_period() {
    let mut w = scheduled();
    let id = start_backup(&mut w);
    w.ok(BackupCommand::Cancel(id));
    w.ok(failure(id));
    assert_eq!(wait(&w), HOUR);
}

#[test]
fn a_failure_is_a_condition_until_a_backup_succeeds() {
    let mut w = scheduled();
    fail_backup(&mut w);
    assert_eq!(conditions(&w), ["backup_failed default/db"]);
    back_up(&mut w);
    assert!(conditions(&w).is_empty());
}

#[test]
fn the_backup_of_an_offline_node_becomes_overdue() {
    let mut w = scheduled();
    back_up(&mut w);
    w.set_node_state(0, prism_types::NodeState::Offline);
    w.advance(89 * MINUTE);
    assert!(due(&w).is_empty() && !has_condition(&w, ConditionKind::BackupOverdue));
    w.advance(2 * MINUTE);
    assert!(has_condition(&w, ConditionKind::BackupOverdue));
}

#[test]
fn a_changed_interval_schedule_starts_at_once() {
    let mut w = scheduled();
    back_up(&mut w);
    w.advance(MINUTE);
    w.ok(schedule(|_| {}));
    assert!(due(&w).is_empty());
    w.ok(schedule(|it| it.hook = Some("dump".to_owned())));
    assert_eq!(due(&w), [db()]);
    back_up(&mut w);
    assert!(due(&w).is_empty());
}
