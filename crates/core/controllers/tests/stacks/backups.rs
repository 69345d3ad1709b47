//! Tests the backup schedule of a stack.

use std::sync::Arc;

use prism_spec::image_volume_name;
use prism_state::{
    BackupCommand, BackupPolicy, BackupScope, BackupTiming, Command, DataSubject,
    RepositoryLocation,
};
use prism_types::{Bytes, Millis};

use super::{name, service};
use crate::cluster::TestCluster;

#[test]
fn a_stacks_schedule_captures_a_replicas_volumes_together() {
    let paths = ["/data", "/wal"];
    let mut keys = paths.map(|path| format!("default.{}", image_volume_name(&name("db"), 0, path)));
    keys.sort();
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| {
        let all = keys.iter().cloned().chain(["default.other".to_owned()]);
        node.offers.managed_volumes = all.map(|key| (key, Bytes(0))).collect();
    });
    let mut db = service("db", "a", &[]);
    Arc::make_mut(&mut db.workload.instance)
        .resolved
        .image_config
        .volumes = paths.map(str::to_owned).into();
    cluster.up(vec![db]);
    cluster.run(Command::Backup(BackupCommand::PutRepository {
        name: name("main"),
        location: RepositoryLocation::Bucket("s3://main".to_owned()),
        sealed: vec![1],
    }));
    let policy = BackupPolicy {
        scope: BackupScope::Stack(name("default"), name("shop")),
        repository: name("main"),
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
    cluster.run(Command::Backup(BackupCommand::PutPolicy(Box::new(policy))));
    let (requests, _) = cluster.state.due_backups(cluster.now);
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].subjects, keys.map(DataSubject::Volume));
}
