//! Tests that schedules name the data that they cannot back up.

use std::sync::Arc;

use prism_spec::{VolumeSpec, WorkloadSpec};
use prism_state::{BackupScope, DataSubject};
use prism_types::VolumeAccess;

use crate::cluster::*;
use crate::cluster_backups::{schedule, with_repository};

fn binding(path: &str, read_only: bool, fields: &str) -> WorkloadSpec {
    let mut spec = spec_with("a", fields);
    let paths = &mut Arc::make_mut(&mut spec.instance).attached.paths;
    paths.push(VolumeSpec {
        path: path.to_owned(),
        at: "/data".to_owned(),
        read_only,
    });
    spec
}

/// The conditions of a workload that is applied after the schedule was set.
fn conditions(scope: BackupScope, offered: VolumeAccess, spec: WorkloadSpec) -> Vec<String> {
    let mut cluster = with_repository();
    schedule(&mut cluster, scope);
    cluster.register_with(0, 8, |node| {
        node.allow_unsandboxed = true;
        node.offers.volumes = [("data".parse().unwrap(), offered)].into();
    });
    cluster.apply(spec);
    cluster.steps(40);
    assert_eq!(cluster.ready().count(), 1);
    let all = cluster.state.derive_conditions(cluster.now).into_iter();
    let incomplete = all.filter(|it| it.key.kind == "backup_incomplete");
    incomplete.map(|it| it.message).collect()
}

fn under_cluster_schedule(spec: WorkloadSpec) -> Vec<String> {
    conditions(BackupScope::Cluster, VolumeAccess::ReadWrite, spec)
}

#[test]
fn writable_host_paths_and_offered_directories_are_named() {
    for (spec, source) in [
        (binding("/srv/db", false, ""), "host path /srv/db"),
        (with_volume("a", ""), "offered directory data"),
    ] {
        let found = under_cluster_schedule(spec);
        assert!(found.len() == 1 && found[0].contains(source), "{found:?}");
    }
}

#[test]
fn mounts_without_data_of_the_workload_raise_nothing() {
    for (path, read_only) in [
        ("/srv/config", true),
        ("/var/run/docker.sock", false),
        ("/srv/agent.sock", false),
        ("/tmp", false),
    ] {
        assert!(
            under_cluster_schedule(binding(path, read_only, "")).is_empty(),
            "{path}"
        );
    }
    let offered = with_volume("a", "");
    assert!(conditions(BackupScope::Cluster, VolumeAccess::ReadOnly, offered).is_empty());
}

#[test]
fn a_label_marks_only_the_listed_mounts_as_external() {
    for (listed, count) in [("/other, /data/", 0), ("/other", 1)] {
        let labels = format!("labels: {{backup/external: '{listed}'}}");
        let found = under_cluster_schedule(binding("/srv/db", false, &labels));
        assert_eq!(found.len(), count, "{listed}");
    }
}

#[test]
fn the_schedule_of_one_volume_promises_nothing_else() {
    let scope = BackupScope::Subject(DataSubject::Volume("default.data".to_owned()));
    let spec = binding("/srv/db", false, "");
    assert!(conditions(scope, VolumeAccess::ReadWrite, spec).is_empty());
}
