//! Tests backups of the whole cluster, and the choice of backups after a restore.

use super::*;

fn restored_from(w: &mut World, cluster: Id, is_drill: bool) {
    let point = RestorePoint {
        backup: "a".into(),
        time: w.now,
        clusters: vec![cluster],
        as_of: Vec::new(),
    };
    w.state.prepare_restore(&name("main"), point, is_drill);
}

#[test]
fn a_cluster_backup_includes_unscheduled_volumes() {
    let plan = world().state.plan_cluster_backup(&name("main"));
    let subjects = Vec::from_iter(plan.requests.into_iter().flat_map(|it| it.subjects));
    assert_eq!(subjects, [db(), DataSubject::Cluster]);
}

#[test]
fn only_a_drill_loses_its_schedules() {
    for is_drill in [false, true] {
        let mut w = scheduled();
        restored_from(&mut w, Id(7), is_drill);
        assert_eq!(w.state.backup_policies().next().is_none(), is_drill);
    }
}

#[test]
fn an_ancestors_backup_is_preferred_to_a_newer_unrelated_one() {
    let mut w = world();
    let by = |cluster, time| BackupRecord {
        cluster,
        ..entry(cluster, TimeMs(time))
    };
    w.ok(BackupCommand::AddBackups(vec![by(Id(7), 1), by(Id(9), 2)]));
    restored_from(&mut w, Id(7), false);
    restored_from(&mut w, Id(8), false);
    assert_eq!(w.state.latest_backup(&db()).unwrap().cluster, Id(7));
}

#[test]
fn a_chosen_cluster_backup_selects_the_volumes_of_its_time() {
    let mut w = world();
    let at = |time: u64| BackupRecord {
        cluster: Id(7),
        ..entry(Id::new(time, 0), TimeMs(time))
    };
    w.ok(BackupCommand::AddBackups(vec![
        at(HOUR),
        at(2 * HOUR + 5),
        at(3 * HOUR),
    ]));
    let time = TimeMs(2 * HOUR);
    let point = RestorePoint {
        backup: "a".into(),
        time,
        clusters: vec![Id(7)],
        as_of: vec![(Id(7), time)],
    };
    w.state.prepare_restore(&name("main"), point, false);
    assert_eq!(
        w.state.latest_backup(&db()).unwrap().time,
        TimeMs(2 * HOUR + 5)
    );
}

#[test]
fn a_volume_newer_than_the_state_is_lost_until_it_is_recovered() {
    let mut w = World::for_workloads();
    w.state.add_later_volumes(&[entry(Id(1), TimeMs(1))]);
    assert!(w.state.volume(DB).unwrap().is_lost());
    w.state.check_invariants().unwrap();
}
