//! Tests that cluster backups follow changes of workloads.

use std::sync::Arc;

use prism_spec::WorkloadSpec;
use prism_state::{
    BackupCommand, BackupKey, BackupPolicy, BackupRecord, BackupScope, BackupTiming, Command,
    DataSubject, OperationKind, OperationRequest, RepositoryLocation,
};
use prism_types::{Bytes, Id, Millis, Name, Reason, Rejection};

use crate::cluster::*;

const KEY: &str = "default.data";

fn repository() -> Name {
    "main".parse().unwrap()
}

fn wait(cluster: &mut TestCluster, seconds: u64) {
    cluster.now = cluster.now.after(Millis(seconds * 1_000));
}

fn run(cluster: &mut TestCluster, command: BackupCommand) {
    cluster.run(Command::Backup(command));
}

pub fn with_repository() -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| {
        node.offers.managed_volumes = [(KEY.to_owned(), Bytes(0))].into();
    });
    let put = BackupCommand::PutRepository {
        name: repository(),
        location: RepositoryLocation::Bucket("s3://main".to_owned()),
        sealed: vec![1],
    };
    run(&mut cluster, put);
    cluster
}

pub fn schedule(cluster: &mut TestCluster, scope: BackupScope) {
    let policy = BackupPolicy {
        scope,
        repository: repository(),
        timing: BackupTiming::Every(Millis::DAY),
        retention: Default::default(),
        hook: None,
        hook_owner: None,
        hook_paused: false,
        hook_rights: prism_types::Rights::ALL,
        is_set_by_operator: false,
        recover_after: None,
        updated: cluster.now,
    };
    run(cluster, BackupCommand::PutPolicy(Box::new(policy)));
}

fn back_up_state(cluster: &mut TestCluster, is_on_demand: bool) {
    wait(cluster, 1);
    let backup = BackupRecord {
        key: BackupKey {
            subject: DataSubject::Cluster,
            repository: repository(),
            id: format!("{:064x}", cluster.now.0),
        },
        cluster: cluster.state.cluster().unwrap_or_default(),
        operation: Id::new(cluster.now.0, 0),
        time: cluster.now,
        size_limit: Bytes(0),
        bytes: 1,
        files: 1,
        is_final: false,
        is_on_demand,
        terms: None,
        generation: 0,
        volume_generation: None,
        is_before_shrink: false,
        integrity: Default::default(),
    };
    run(cluster, BackupCommand::AddBackups(vec![backup]));
    wait(cluster, 1);
}

fn due_refresh(cluster: &TestCluster) -> Option<OperationRequest> {
    let mut due = cluster.state.due_backups(cluster.now).0.into_iter();
    due.find(|it| it.subjects == [DataSubject::Cluster])
}

fn queue(cluster: &mut TestCluster, request: OperationRequest) -> Id {
    wait(cluster, 1);
    let id = Id::new(cluster.now.0, 1);
    run(cluster, BackupCommand::Request(id, Box::new(request)));
    id
}

fn queue_volume_backup(cluster: &mut TestCluster) -> Id {
    let request = OperationRequest {
        kind: OperationKind::Backup {
            repository: repository(),
            hook: None,
        },
        subjects: vec![DataSubject::Volume(KEY.to_owned())],
        automatic: false,
    };
    queue(cluster, request)
}

fn database(program: &str) -> WorkloadSpec {
    let mut spec = with_volume(program, "");
    Arc::make_mut(&mut spec.instance).attached.volumes[0].managed = Some(KEY.to_owned());
    spec
}

fn scheduled() -> TestCluster {
    let mut cluster = with_repository();
    schedule(&mut cluster, BackupScope::Cluster);
    back_up_state(&mut cluster, false);
    wait(&mut cluster, 10);
    cluster
}

/// A cluster without a schedule, and a database that is newer than its backup.
fn with_later_database() -> TestCluster {
    let mut cluster = with_repository();
    back_up_state(&mut cluster, false);
    cluster.apply(database("a"));
    cluster
}

#[test]
fn a_changed_workload_causes_one_cluster_backup() {
    let mut cluster = scheduled();
    assert!(due_refresh(&cluster).is_none());
    cluster.apply(spec("a", 1));
    assert!(due_refresh(&cluster).is_some());
    back_up_state(&mut cluster, true);
    wait(&mut cluster, 600);
    assert!(due_refresh(&cluster).is_none());
}

#[test]
fn constant_changes_cause_few_backups() {
    let (mut cluster, mut count) = (scheduled(), 0);
    for round in 0..60 {
        cluster.apply(spec("a", 1 + round % 2));
        wait(&mut cluster, 60);
        if due_refresh(&cluster).is_some() {
            back_up_state(&mut cluster, true);
            count += 1;
        }
    }
    assert!((5..=12).contains(&count), "{count}");
}

#[test]
fn without_a_schedule_only_backed_up_data_causes_a_cluster_backup() {
    let mut cluster = with_later_database();
    assert!(due_refresh(&cluster).is_none());
    queue_volume_backup(&mut cluster);
    assert!(due_refresh(&cluster).is_some());
}

#[test]
fn a_volume_backup_waits_until_the_cluster_backup_has_its_workload() {
    let mut cluster = with_later_database();
    let id = queue_volume_backup(&mut cluster);
    assert!(cluster.state.startable_operations().is_empty());
    back_up_state(&mut cluster, false);
    assert_eq!(cluster.state.startable_operations(), [id]);
}

#[test]
fn an_update_with_the_same_volumes_delays_no_volume_backup() {
    let mut cluster = with_later_database();
    back_up_state(&mut cluster, false);
    cluster.apply(database("b"));
    let id = queue_volume_backup(&mut cluster);
    assert_eq!(cluster.state.startable_operations(), [id]);
}

#[test]
fn a_failed_cluster_backup_releases_the_volume_backup_and_raises_a_condition() {
    let mut cluster = with_later_database();
    let id = queue_volume_backup(&mut cluster);
    let is_raised = |cluster: &TestCluster| {
        let all = cluster.state.derive_conditions(cluster.now);
        all.iter().any(|it| it.key.subject == "cluster@main")
    };
    let request = due_refresh(&cluster).unwrap();
    let refresh = queue(&mut cluster, request);
    run(&mut cluster, BackupCommand::Start(refresh));
    assert!(!is_raised(&cluster));
    let failure = Rejection::new(Reason::Pressure, "the disk is full");
    run(&mut cluster, BackupCommand::Finish(refresh, Err(failure)));
    assert_eq!(cluster.state.startable_operations(), [id]);
    assert!(is_raised(&cluster));
}

#[test]
fn at_the_limit_of_unscheduled_backups_no_volume_backup_waits() {
    let mut cluster = with_repository();
    (0..200).for_each(|_| back_up_state(&mut cluster, true));
    cluster.apply(database("a"));
    let id = queue_volume_backup(&mut cluster);
    assert!(due_refresh(&cluster).is_none());
    assert_eq!(cluster.state.startable_operations(), [id]);
}
