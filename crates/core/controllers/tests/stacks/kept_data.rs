//! Tests that `up` knows the host paths that a stack had before `down`.

use prism_spec::VolumeSpec;
use prism_state::{DataAction, DataEffect, data_impact};

use super::*;

fn database(path: &str) -> Vec<StackService> {
    let mut db = service("db", "a", &[]);
    Arc::make_mut(&mut db.workload.instance)
        .attached
        .paths
        .push(VolumeSpec {
            path: path.to_owned(),
            at: "/data".to_owned(),
            read_only: false,
        });
    vec![db]
}

fn running_on(path: &str) -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| node.allow_plain = true);
    cluster.up(database(path));
    cluster
}

fn down(cluster: &mut TestCluster) {
    cluster.run(Command::DeleteStack {
        namespace: name("default"),
        name: name("shop"),
        volumes: false,
    });
    cluster.settle();
}

fn remove_node(cluster: &mut TestCluster) {
    cluster.disconnect(0);
    cluster.run(Command::RemoveNode { id: node(0) });
    cluster.settle();
}

fn effects_of_up(cluster: &TestCluster, path: &str) -> Vec<DataEffect> {
    let spec = cluster.request(database(path)).spec;
    let entries = data_impact(&cluster.state, &DataAction::ApplyStack(&spec, &[]));
    entries.iter().map(|entry| entry.effect).collect()
}

#[test]
fn only_a_changed_host_path_is_reported_after_down() {
    let mut cluster = running_on("/srv/a");
    down(&mut cluster);
    assert!(effects_of_up(&cluster, "/srv/a").is_empty());
    assert_eq!(effects_of_up(&cluster, "/srv/b"), [DataEffect::Keep]);
}

#[test]
fn down_does_not_forget_a_lost_host_path() {
    let mut cluster = running_on("/srv/a");
    remove_node(&mut cluster);
    down(&mut cluster);
    assert_eq!(effects_of_up(&cluster, "/srv/a"), [DataEffect::Abandon]);
}

#[test]
fn a_host_path_can_be_lost_while_the_stack_is_down() {
    let mut cluster = running_on("/srv/a");
    down(&mut cluster);
    remove_node(&mut cluster);
    assert_eq!(effects_of_up(&cluster, "/srv/a"), [DataEffect::Abandon]);
}
