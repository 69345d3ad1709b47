//! Tests backups of the whole cluster, and the choice of backups after a restore.

use super::*;

fn restored_from(w: &mut World, cluster: Id, is_drill: bool) {
    let point = RestorePoint {
        backup: "a".into(),
        time: w.now,
        clusters: vec![cluster],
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
