//! Tests that replicas wait for lost data.

use std::sync::Arc;

use prism_spec::{WorkloadSpec, image_volume_name};
use prism_state::{ClusterCommand, Command, VolumeCommand};
use prism_types::Bytes;

use crate::cluster::*;

fn with_image_volume(fields: &str) -> WorkloadSpec {
    let mut spec = spec_with("a", fields);
    let config = &mut Arc::make_mut(&mut spec.instance).resolved.image_config;
    config.volumes = ["/data".to_owned()].into();
    spec
}

fn report_image_volume(cluster: &mut TestCluster, number: u32, slot: u32) {
    let name = image_volume_name(&"web".parse().unwrap(), slot, "/data");
    cluster.register_with(number, 2, |node| {
        node.offers.managed_volumes = [(format!("default.{name}"), Bytes(0))].into();
    });
    cluster.settle();
}

fn remove_first_node(cluster: &mut TestCluster) {
    cluster.disconnect(0);
    cluster.run(Command::Cluster(ClusterCommand::RemoveNode { id: node(0) }));
    cluster.settle();
}

/// One replica whose node was removed.
fn after_loss(spec: &WorkloadSpec) -> TestCluster {
    let mut cluster = TestCluster::running(&[2, 2], spec.clone());
    report_image_volume(&mut cluster, 0, 0);
    remove_first_node(&mut cluster);
    assert_eq!(cluster.active().count(), 0);
    cluster
}

fn abandon(cluster: &mut TestCluster, spec: &WorkloadSpec) {
    let lost = cluster.state.lost_data_for(spec);
    cluster.run(Command::Volume(VolumeCommand::Abandon(lost)));
    cluster.settle();
}

#[test]
fn a_replica_resumes_when_its_removed_node_returns() {
    for spec in [with_volume("a", ""), with_image_volume("")] {
        let mut cluster = after_loss(&spec);
        report_image_volume(&mut cluster, 0, 0);
        assert_eq!((cluster.ready_on(0), cluster.ready_on(1)), (1, 0));
    }
}

#[test]
fn a_replica_starts_elsewhere_once_its_data_is_given_up() {
    for spec in [with_volume("a", ""), with_image_volume("")] {
        let mut cluster = after_loss(&spec);
        abandon(&mut cluster, &spec);
        assert_eq!(cluster.ready_on(1), 1);
    }
}

#[test]
fn a_new_machine_with_the_old_name_does_not_end_the_wait() {
    let mut cluster = after_loss(&with_volume("a", ""));
    cluster.register_with(2, 2, |node| node.name = "n0".parse().unwrap());
    cluster.settle();
    assert_eq!(cluster.active().count(), 0);
}

#[test]
fn a_replica_stops_when_its_volume_vanishes() {
    let mut cluster = TestCluster::running(&[2, 2], with_image_volume(""));
    report_image_volume(&mut cluster, 0, 0);
    cluster.register(0, 2);
    cluster.settle();
    assert_eq!(cluster.active().count(), 0);
}

#[test]
fn a_new_workload_starts_on_the_node_with_its_image_volume() {
    let mut cluster = TestCluster::new(&[2, 2]);
    report_image_volume(&mut cluster, 1, 0);
    cluster.roll_out(with_image_volume(""));
    assert_eq!(cluster.ready_on(1), 1);
}

#[test]
fn a_replaced_image_volume_rules_out_its_node() {
    let spec = with_image_volume("");
    let mut cluster = after_loss(&spec);
    abandon(&mut cluster, &spec);
    report_image_volume(&mut cluster, 1, 0);
    report_image_volume(&mut cluster, 0, 0);
    let old = cluster.state.node(node(0)).unwrap().record();
    assert!(prism_state::instance_mismatch(old, &spec.instance).is_some());
}

#[test]
fn a_returning_node_gets_its_per_node_slot_again() {
    let mut spec = with_image_volume("");
    spec.policy.per_node = true;
    let mut cluster = TestCluster::running(&[2], spec);
    let slot = cluster.serving()[0].0;
    report_image_volume(&mut cluster, 0, slot);
    remove_first_node(&mut cluster);
    report_image_volume(&mut cluster, 0, slot);
    assert_eq!(cluster.serving(), [(slot, "a")]);
}
