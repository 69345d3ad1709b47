//! Tests that cluster backups are repeated when they lack a repository.

use super::*;

fn wait(w: &mut World, minutes: u64) {
    w.now = w.now.after(Millis(minutes * MINUTE));
}

fn add(w: &mut World, repository: &str) {
    wait(w, 1);
    w.ok(put_repository(repository));
    wait(w, 1);
}

fn record_backup(w: &mut World, repository: &str, cluster: Id) {
    let mut backup = entry(Id::new(w.now.0, 0), w.now);
    backup.key.subject = DataSubject::Cluster;
    backup.key.repository = name(repository);
    backup.cluster = cluster;
    w.ok(BackupCommand::AddBackups(vec![backup]));
}

fn outdated() -> World {
    let mut w = world();
    record_backup(&mut w, "main", Id::default());
    add(&mut w, "other");
    w
}

fn due(w: &World) -> Vec<String> {
    let requests = w.state.due_backups(w.now).0;
    Vec::from_iter(
        requests
            .iter()
            .map(|it| it.kind.target_repository().unwrap().to_string()),
    )
}

fn fail_refresh(w: &mut World) {
    let id = queue(
        w,
        OperationKind::ClusterBackup {
            repository: name("main"),
        },
        DataSubject::Cluster,
    );
    assert!(due(w).is_empty());
    w.ok(BackupCommand::Start(id));
    w.ok(failure(id));
}

#[test]
fn a_new_repository_causes_one_cluster_backup() {
    let mut w = outdated();
    assert_eq!(due(&w), ["main"]);
    record_backup(&mut w, "main", Id::default());
    assert!(due(&w).is_empty());
}

#[test]
fn a_failed_refresh_is_retried_later() {
    let mut w = outdated();
    fail_refresh(&mut w);
    assert!(due(&w).is_empty());
    wait(&mut w, 6);
    assert_eq!(due(&w), ["main"]);
}

#[test]
fn a_failed_refresh_does_not_delay_other_repositories() {
    let mut w = outdated();
    record_backup(&mut w, "other", Id::default());
    add(&mut w, "third");
    fail_refresh(&mut w);
    assert_eq!(due(&w), ["other"]);
    assert_eq!(w.state.backup_error(&DataSubject::Cluster), None);
}

#[test]
fn another_clusters_backup_is_not_refreshed() {
    let mut w = world();
    record_backup(&mut w, "main", Id(7));
    add(&mut w, "other");
    assert!(due(&w).is_empty());
}

#[test]
fn an_outdated_backup_is_a_condition_until_it_is_replaced() {
    let is_raised = |w: &World| {
        w.state
            .derive_conditions(w.now)
            .iter()
            .any(|it| it.key.kind == "backup_overdue")
    };
    let mut w = outdated();
    assert!(is_raised(&w));
    record_backup(&mut w, "main", Id::default());
    assert!(!is_raised(&w));
}

fn queue_volume_backup(w: &mut World, repository: &str) -> Id {
    let kind = OperationKind::Backup {
        repository: name(repository),
        hook: None,
    };
    queue(w, kind, db())
}

fn is_findable(w: &World, id: Id) -> bool {
    w.state
        .check_backup_is_findable(w.state.operation(id).unwrap())
        .is_ok()
}

#[test]
fn a_volume_backup_to_a_new_repository_waits_for_the_refresh() {
    let mut w = outdated();
    let id = queue_volume_backup(&mut w, "other");
    assert!(w.state.startable_operations().is_empty());
    record_backup(&mut w, "main", Id::default());
    assert_eq!(w.state.startable_operations(), [id]);
    assert!(is_findable(&w, id));
}

#[test]
fn after_a_failed_refresh_a_volume_backup_runs_but_cannot_succeed() {
    let mut w = outdated();
    let id = queue_volume_backup(&mut w, "other");
    fail_refresh(&mut w);
    assert_eq!(w.state.startable_operations(), [id]);
    assert!(!is_findable(&w, id));
}

#[test]
fn a_volume_backup_beside_the_cluster_backup_does_not_wait() {
    let mut w = outdated();
    let id = queue_volume_backup(&mut w, "main");
    assert_eq!(w.state.startable_operations(), [id]);
    assert!(is_findable(&w, id));
}

#[test]
fn a_volume_backup_waits_for_a_first_cluster_backup_that_lacks_its_repository() {
    let mut w = world();
    let kind = OperationKind::ClusterBackup {
        repository: name("main"),
    };
    let first = queue(&mut w, kind, DataSubject::Cluster);
    w.ok(BackupCommand::Start(first));
    add(&mut w, "other");
    let id = queue_volume_backup(&mut w, "other");
    assert!(w.state.startable_operations().is_empty());
    w.ok(failure(first));
    assert_eq!(w.state.startable_operations(), [id]);
}
