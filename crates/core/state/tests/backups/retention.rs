//! Tests which backups expire.

use super::*;

fn expired(w: &World) -> Vec<BackupKey> {
    w.state.expired_backups(&db(), w.now)
}

#[test]
fn each_period_keeps_its_last_backup() {
    // Twice a day until Wednesday, 11 March 1970.
    let times = Vec::from_iter((0..140_u64).rev().map(|it| TimeMs(it * 12 * HOUR)));
    let kept = BackupRetention {
        last: 0,
        hourly: 0,
        daily: 2,
        weekly: 2,
        monthly: 3,
    }
    .keeps(&times);
    let dates = Vec::from_iter(
        times
            .iter()
            .zip(kept)
            .filter(|it| it.1)
            .map(|it| it.0.utc()),
    );
    assert_eq!(
        dates,
        ["03-11", "03-10", "03-08", "02-28", "01-31"].map(|it| format!("1970-{it} 12:00:00Z"))
    );
}

#[test]
fn only_complete_backups_displace_older_ones() {
    let mut w = scheduled();
    let first = back_up(&mut w);
    w.advance(1_000 * HOUR);
    fail_backup(&mut w);
    assert!(expired(&w).is_empty());
    back_up(&mut w);
    assert_eq!(expired(&w), [first]);
}

#[test]
fn another_clusters_backups_neither_expire_nor_count() {
    let mut w = scheduled();
    let own = back_up(&mut w);
    w.advance(HOUR);
    let foreign = [Id(8), Id(9)].map(|id| BackupRecord {
        cluster: Id(7),
        ..entry(id, w.now)
    });
    w.ok(BackupCommand::AddBackups(foreign.to_vec()));
    assert_eq!(w.state.backups().count(), 3);
    assert!(expired(&w).is_empty());
    assert_eq!(w.state.latest_backup(&db()).unwrap().key, own);
}

#[test]
fn a_backup_that_is_being_restored_is_kept() {
    let mut w = scheduled();
    let first = back_up(&mut w);
    w.advance(HOUR);
    back_up(&mut w);
    queue(
        &mut w,
        OperationKind::Restore {
            backup: first.clone(),
            to: None,
            stop: false,
        },
        db(),
    );
    w.ok(BackupCommand::RemoveBackups(vec![first.clone()]));
    let deletion = BackupCommand::DeleteBackup(Box::new(first.clone()));
    assert_eq!(w.err(deletion).reason, Reason::Conflict);
    assert!(w.state.backup(&first).is_some());
    assert!(expired(&w).is_empty());
}

#[test]
fn an_empty_replacement_does_not_displace_a_lost_volumes_backup() {
    let mut w = scheduled();
    back_up(&mut w);
    w.ok(ClusterCommand::RemoveNode { id: node_id(0) });
    let lost = w.state.volume_loss(w.state.volume(DB).unwrap());
    w.ok(VolumeCommand::Abandon(vec![lost]));
    w.ok(report(1, &[DB]));
    let second = back_up(&mut w);
    w.advance(HOUR);
    back_up(&mut w);
    assert_eq!(expired(&w), [second]);
}

#[test]
fn lower_counts_shorten_the_retention_of_existing_backups() {
    let mut w = world();
    w.ok(schedule(|it| it.scope = BackupScope::Cluster));
    w.ok(schedule(|it| it.retention.last = 3));
    let scope = BackupScope::Subject(db());
    assert!(w.state.shortened_retention(&scope, None).is_empty());
    back_up(&mut w);
    assert_eq!(w.state.shortened_retention(&scope, None), [db()]);
    let mut policy = w.state.backup_policy(&scope).unwrap().clone();
    for (last, count) in [(2, 1), (3, 0)] {
        policy.retention.last = last;
        assert_eq!(
            w.state.shortened_retention(&scope, Some(&policy)).len(),
            count
        );
    }
}

#[test]
fn backups_on_demand_neither_displace_nor_delay_others() {
    let mut w = scheduled();
    back_up(&mut w);
    w.advance(HOUR);
    let extra = [8_u32, 9].map(|id| BackupRecord {
        is_on_demand: true,
        ..entry(Id(id.into()), w.now.after(Millis(id.into())))
    });
    w.advance(MINUTE);
    w.ok(BackupCommand::AddBackups(extra.to_vec()));
    assert!(expired(&w).is_empty());
    assert_eq!(w.state.due_backups(w.now).0.len(), 1);
}

#[test]
fn an_early_run_of_a_schedule_is_on_demand() {
    for (wait, expected) in [(MINUTE, true), (HOUR, false)] {
        let mut w = scheduled();
        back_up(&mut w);
        w.advance(wait);
        let id = start_backup(&mut w);
        let operation = w.state.operation(id).unwrap();
        assert_eq!(w.state.is_backup_on_demand(operation, &db()), expected);
    }
}

fn add_on_demand(w: &mut World, count: u32) -> BackupKey {
    let backups = Vec::from_iter((1_000..1_000 + count).map(|id| BackupRecord {
        is_on_demand: true,
        terms: w.state.retention_terms(&db(), &name("main")),
        ..entry(Id(id.into()), w.now)
    }));
    for batch in backups.chunks(CATALOG_BATCH_MAX) {
        w.ok(BackupCommand::AddBackups(batch.to_vec()));
    }
    w.advance(MINUTE);
    backups[0].key.clone()
}

fn shortens(w: &World, timing: BackupTiming) -> bool {
    let BackupCommand::PutPolicy(policy) = schedule(|it| {
        it.timing = timing;
        it.retention = BackupRetention::default();
    }) else {
        unreachable!()
    };
    !w.state
        .shortened_retention(&policy.scope, Some(&*policy))
        .is_empty()
}

#[test]
fn only_a_longer_interval_is_a_safe_change_of_timing() {
    let mut w = scheduled();
    back_up(&mut w);
    let hourly = BackupTiming::Cron {
        cron: "1 * * * *".to_owned(),
        time_zone: "UTC".to_owned(),
    };
    assert!(shortens(&w, hourly));
    for (interval, expected) in [(MINUTE, true), (HOUR, false), (2 * HOUR, false)] {
        assert_eq!(
            shortens(&w, BackupTiming::Every(Millis(interval))),
            expected
        );
    }
}

#[test]
fn rescheduling_shortens_the_retention_of_a_single_backup() {
    let mut w = scheduled();
    back_up(&mut w);
    w.ok(BackupCommand::RemovePolicy(BackupScope::Subject(db())));
    assert!(shortens(&w, BackupTiming::Every(Millis(MINUTE))));
}

#[test]
fn scheduled_backups_displace_an_on_demand_one() {
    let mut w = scheduled();
    let manual = add_on_demand(&mut w, 1);
    w.advance(HOUR);
    back_up(&mut w);
    assert_eq!(expired(&w), [manual]);
}

#[test]
fn a_new_schedule_keeps_earlier_on_demand_backups() {
    let mut w = world();
    add_on_demand(&mut w, 1);
    assert!(!shortens(&w, BackupTiming::Every(Millis(MINUTE))));
    w.ok(schedule(|_| {}));
    back_up(&mut w);
    assert!(expired(&w).is_empty());
}

#[test]
fn the_on_demand_limit_refuses_only_manual_backups() {
    let mut w = scheduled();
    add_on_demand(&mut w, 249);
    let request = Box::new(OperationRequest {
        kind: OperationKind::Backup {
            repository: name("main"),
            hook: None,
        },
        subjects: vec![db()],
        automatic: false,
    });
    w.ok(BackupCommand::Request(Id(1), request.clone()));
    let refusal = w.err(BackupCommand::Request(Id(2), request));
    assert_eq!(refusal.reason, Reason::LimitReached);
    start_backup(&mut w);
}

#[test]
fn a_changed_schedule_skips_its_extra_run_at_the_on_demand_limit() {
    let mut w = scheduled();
    back_up(&mut w);
    add_on_demand(&mut w, 250);
    w.ok(schedule(|it| it.retention.last = 2));
    assert!(w.state.due_backups(w.now).0.is_empty());
}

#[test]
fn recreating_a_volume_does_not_push_earlier_backups_out_of_the_catalog() {
    let mut w = scheduled();
    let first = back_up(&mut w);
    let finals = Vec::from_iter((1_000_u32..2_100).map(|id| BackupRecord {
        is_final: true,
        ..entry(Id(id.into()), w.now.after(Millis(id.into())))
    }));
    for batch in finals.chunks(CATALOG_BATCH_MAX) {
        w.ok(BackupCommand::AddBackups(batch.to_vec()));
    }
    assert_eq!(w.state.backups_of(&db()).len(), 1_000);
    for key in [&first, &finals[0].key, &finals[1_099].key] {
        assert!(w.state.backup(key).is_some());
    }
}
