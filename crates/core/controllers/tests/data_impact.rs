//! Tests which updates lose data.

use std::sync::Arc;

use prism_spec::{VolumeSpec, WorkloadSpec, parse_workload_file};
use prism_state::DataEffect::{self, Abandon, Keep, Unavailable};
use prism_state::{Change, DataAction, WorkloadRecordChange, data_impact};

use crate::cluster::*;

const ELSEWHERE: &str = "constraints: {node.name: n1}";

/// The effects of `new` on a workload that has run `old` on the first of two nodes.
fn effects(old: WorkloadSpec, new: &WorkloadSpec) -> Vec<DataEffect> {
    let mut cluster = TestCluster::new(&[8, 8]);
    cluster.apply(old);
    let mut workload = cluster.workload().clone();
    workload.stable_revision = Some(1);
    workload.data_nodes = (0..workload.replicas).map(|slot| (slot, node(0))).collect();
    cluster
        .state
        .apply(&[Change::Workload(WorkloadRecordChange::Put(Box::new(
            workload,
        )))]);
    effects_in(&cluster, new)
}

fn effects_in(cluster: &TestCluster, new: &WorkloadSpec) -> Vec<DataEffect> {
    let entries = data_impact(&cluster.state, &DataAction::Apply(new));
    entries.iter().map(|entry| entry.effect).collect()
}

fn binds(mounts: &[(&str, &str)]) -> WorkloadSpec {
    let mut spec = spec("a", 1);
    for (path, at) in mounts {
        Arc::make_mut(&mut spec.instance)
            .attached
            .paths
            .push(VolumeSpec {
                path: (*path).to_owned(),
                at: (*at).to_owned(),
                read_only: false,
            });
    }
    spec
}

fn declaring(path: &str, mut spec: WorkloadSpec) -> WorkloadSpec {
    Arc::make_mut(&mut spec.instance)
        .resolved
        .image_config
        .volumes = vec![path.to_owned()];
    spec
}

#[test]
fn an_ordinary_update_affects_no_data() {
    let old = declaring("/db", with_volume("a", ""));
    let new = declaring("/db", with_volume("b", "replicas: 3"));
    assert_eq!(effects(old, &new), []);
}

#[test]
fn an_unmounted_volume_is_kept() {
    let old = with_volume("a", "");
    let new = spec("a", 1);
    assert_eq!(effects(old, &new), [Keep]);
}

#[test]
fn another_source_abandons_the_old_one() {
    let old = binds(&[("/srv/a", "/data")]);
    let new = binds(&[("/srv/b", "/data")]);
    assert_eq!(effects(old, &new), [Abandon]);
}

#[test]
fn mounting_old_and_new_together_loses_nothing() {
    let old = binds(&[("/srv/a", "/data")]);
    let new = binds(&[("/srv/a", "/old"), ("/srv/b", "/data")]);
    assert_eq!(effects(old, &new), []);
}

#[test]
fn mounting_the_parent_directory_loses_nothing() {
    let old = binds(&[("/srv/a/db", "/data/db")]);
    let new = binds(&[("/srv/a", "/data")]);
    assert_eq!(effects(old, &new), []);
}

#[test]
fn moving_a_mount_to_a_parent_or_subdirectory_abandons_its_files() {
    for (from, to) in [("/db", "/db/data"), ("/db/data", "/db")] {
        let new = binds(&[("/srv/a", to)]);
        assert_eq!(effects(binds(&[("/srv/a", from)]), &new), [Abandon]);
    }
}

#[test]
fn a_new_mount_inside_another_is_reported() {
    let old = binds(&[("/srv/a", "/db")]);
    let new = binds(&[("/srv/a", "/db"), ("/srv/b", "/db/uploads")]);
    assert_eq!(effects(old, &new), [Keep]);
}

#[test]
fn a_runtime_socket_is_not_data() {
    let old = binds(&[("/run/a.sock", "/s")]);
    let new = binds(&[("/run/b.sock", "/s")]);
    assert_eq!(effects(old, &new), []);
}

#[test]
fn covering_an_image_volume_abandons_it() {
    let old = declaring("/data/db", spec("a", 1));
    let new = declaring("/data/db", with_volume("a", ""));
    assert_eq!(effects(old, &new), [Abandon]);
}

#[test]
fn uncovering_an_image_volume_abandons_the_mount() {
    let old = declaring("/data", with_volume("a", ""));
    let new = declaring("/data", spec("a", 1));
    assert_eq!(effects(old, &new), [Abandon]);
}

#[test]
fn a_changed_image_volume_is_abandoned() {
    let old = declaring("/v1", spec("a", 1));
    let new = declaring("/v2", spec("a", 1));
    assert_eq!(effects(old, &new), [Abandon]);
}

#[test]
fn constraints_that_exclude_the_node_abandon_its_data() {
    let old = with_volume("a", "");
    let new = with_volume("a", ELSEWHERE);
    assert_eq!(effects(old, &new), [Abandon]);
}

#[test]
fn scaling_down_keeps_image_volumes() {
    let old = declaring("/db", spec("a", 3));
    let new = declaring("/db", spec("a", 1));
    assert_eq!(effects(old, &new), [Keep, Keep]);
}

#[test]
fn switching_per_node_abandons_image_volumes() {
    let with = |replicas| declaring("/db", spec_with("a", replicas));
    for (old, new) in [
        ("replicas: 2", "replicas: per_node"),
        ("replicas: per_node", "replicas: 2"),
    ] {
        let cluster = TestCluster::running(&[8, 8], with(old));
        assert!(effects_in(&cluster, &with(new)).contains(&Abandon), "{old}");
    }
}

#[test]
fn a_vm_that_becomes_a_process_abandons_its_root_disk() {
    let digest = "a".repeat(64);
    let text =
        format!("workload: web\nkind: vm\nimage: https://images.example/a.qcow2@sha256:{digest}\n");
    let vm = parse_workload_file("web.yaml", text.as_bytes()).unwrap();
    assert_eq!(effects(vm, &spec("a", 1)), [Abandon]);
}

#[test]
fn a_workload_that_never_worked_can_be_corrected() {
    let cluster = TestCluster::running(&[8, 8], with_volume("crash", ""));
    assert!(!effects_in(&cluster, &with_volume("a", ELSEWHERE)).contains(&Abandon));
}

#[test]
fn a_drain_names_only_the_data_of_its_node() {
    let cluster = TestCluster::running(&[8, 8], with_volume("a", ""));
    let drain = |number| data_impact(&cluster.state, &DataAction::DrainNode(node(number), &[]));
    assert_eq!(drain(0)[0].effect, Unavailable);
    assert_eq!(drain(0)[0].users, ["workload web"]);
    assert!(drain(1).is_empty());
}
