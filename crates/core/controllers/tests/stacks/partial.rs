//! Tests applying some of a stack's services, and one-off services.

use std::sync::Arc;

use prism_spec::StackService;
use prism_state::{Command, StackCommand, WorkloadCommand};

use super::{app_with_db, name, service, started};
use crate::cluster::TestCluster;

fn up_only(cluster: &mut TestCluster, service: StackService) {
    let mut request = cluster.request(vec![service]);
    Arc::make_mut(&mut request.spec).partial = true;
    cluster.run(Command::Stack(StackCommand::Apply(Box::new(request))));
    cluster.steps(40);
    cluster.state.check_invariants().unwrap();
}

fn with_one_off() -> TestCluster {
    let mut cluster = started(app_with_db("a"));
    let mut one_off = service("run", "a", &[]);
    one_off.workload.policy.one_off = true;
    up_only(&mut cluster, one_off);
    cluster
}

#[test]
fn a_partial_apply_neither_removes_nor_restarts_a_dependent() {
    let mut services = app_with_db("a");
    Arc::make_mut(&mut services[0].workload.instance)
        .service
        .depends_on[0]
        .restart = true;
    let mut cluster = started(services);
    let before = cluster.member("app").clone();
    up_only(&mut cluster, service("db", "b", &[]));
    assert_eq!(cluster.program("db"), Some("b"));
    assert_eq!(cluster.member("app"), &before);
}

#[test]
fn a_full_apply_keeps_a_running_one_off() {
    let mut cluster = with_one_off();
    cluster.up(app_with_db("b"));
    assert_eq!(cluster.program("run"), Some("a"));
}

#[test]
fn removing_a_one_off_during_a_plain_down_deletes_no_volumes() {
    for order in [[0, 1], [1, 0]] {
        let mut cluster = with_one_off();
        let id = cluster.member("run").id;
        let commands = [
            Command::Workload(WorkloadCommand::Delete { id, volumes: true }),
            Command::Stack(StackCommand::Delete {
                namespace: name("default"),
                name: name("shop"),
                volumes: false,
            }),
        ];
        for index in order {
            cluster.run(commands[index].clone());
        }
        let one_off = cluster.member("run");
        assert!(one_off.deleting && !one_off.remove_volumes);
        cluster.state.check_invariants().unwrap();
    }
}
