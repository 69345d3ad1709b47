//! Tests that files outside volumes are kept, or that their loss is announced.

use prism_controllers::preview;
use prism_state::ServiceChange;

use super::*;

fn warning_of_up(cluster: &TestCluster, services: Vec<StackService>) -> Option<String> {
    let changes = check_stack(&cluster.state, &cluster.request(services), cluster.now).unwrap();
    ServiceChange::replacement_warning(&changes)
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
fn an_update_warns_but_scaling_up_does_not() {
    let cluster = TestCluster::running(&[4], spec("a", 1));
    for (program, warns) in [("a", false), ("b", true)] {
        let text = preview(&cluster.state, &spec(program, 2)).warnings.concat();
        assert_eq!(text.contains("outside volumes"), warns, "{text}");
    }
}

#[test]
fn up_names_only_the_replaced_services() {
    let cluster = started(app_with_db("a"));
    assert_eq!(warning_of_up(&cluster, app_with_db("a")), None);
    let text = warning_of_up(&cluster, app_with_db("b")).unwrap();
    assert!(text.contains("of db discards"), "{text}");
}

#[test]
fn up_names_a_restarted_dependent() {
    let text = warning_of_up(&started(app_that_follows("a")), app_that_follows("b")).unwrap();
    assert!(text.contains("of app, db discards"), "{text}");
}

#[test]
fn a_restart_names_a_restarted_dependent() {
    let cluster = started(app_that_follows("a"));
    let text = cluster
        .state
        .replacement_warning(cluster.member("db"), None)
        .unwrap();
    assert!(text.contains("of db, app discards"), "{text}");
}

#[test]
fn a_failed_one_shot_is_retried_with_its_files() {
    let mut cluster = started(app_with_migration("a"));
    let id = cluster.ready_replica("migrate").unwrap().id;
    cluster.exit_with("migrate", ExitStatus::Code(1));
    assert_eq!(warning_of_up(&cluster, app_with_migration("a")), None);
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
