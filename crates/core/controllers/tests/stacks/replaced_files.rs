//! Tests that files outside volumes are kept, or that their loss is announced.

use prism_state::DiscardedReplica;

use super::*;

fn services_of(replicas: &[DiscardedReplica]) -> Vec<String> {
    let members = replicas
        .iter()
        .filter_map(|it| it.spec.service.stack.as_ref());
    members.map(|it| it.service.clone()).collect()
}

fn discarded_by_up(cluster: &TestCluster, services: Vec<StackService>) -> Vec<String> {
    let changes = check_stack(&cluster.state, &cluster.request(services), cluster.now).unwrap();
    services_of(&cluster.state.discarded_by_stack(&changes))
}

fn app_that_follows(db: &str) -> Vec<StackService> {
    let mut services = app_with_db(db);
    Arc::make_mut(&mut services[0].workload.instance)
        .service
        .depends_on[0]
        .restart = true;
    services
}

#[test]
fn up_names_only_the_replaced_services() {
    let cluster = started(app_with_db("a"));
    assert!(discarded_by_up(&cluster, app_with_db("a")).is_empty());
    assert_eq!(discarded_by_up(&cluster, app_with_db("b")), ["db"]);
}

#[test]
fn up_names_a_restarted_dependent() {
    let names = discarded_by_up(&started(app_that_follows("a")), app_that_follows("b"));
    assert_eq!(names, ["app", "db"]);
}

#[test]
fn a_restart_names_a_restarted_dependent() {
    let cluster = started(app_that_follows("a"));
    let (state, db) = (&cluster.state, cluster.member("db"));
    let instance = Arc::clone(state.workload_spec(db.id).unwrap());
    let spec = prism_spec::WorkloadSpec::new(db.name.clone(), db.replicas, instance);
    let replicas = state.discarded_by_change(db, &spec, None);
    assert_eq!(services_of(&replicas), ["db", "app"]);
}

#[test]
fn a_failed_one_shot_is_retried_with_its_files() {
    let mut cluster = started(app_with_migration("a"));
    let id = cluster.ready_replica("migrate").unwrap().id;
    cluster.exit_with("migrate", ExitStatus::Code(1));
    assert!(discarded_by_up(&cluster, app_with_migration("a")).is_empty());
    cluster.up(app_with_migration("a"));
    assert_eq!(cluster.ready_replica("migrate").unwrap().id, id);
    cluster.exit_with("migrate", ExitStatus::Code(0));
    assert_eq!(cluster.program("app"), Some("a"));
}

#[test]
fn a_replica_lost_in_a_reboot_reports_its_files() {
    let mut cluster = TestCluster::running(&[4], spec("a", 1));
    let id = cluster.ready_ids()[0];
    cluster.report(id, InstancePhase::Gone);
    let message = &cluster.state.instance(id).unwrap().message;
    assert!(message.contains("outside volumes"), "{message}");
}
