//! Tests that the loss check follows data from one service to another.

use prism_spec::VolumeSpec;
use prism_state::DataEffect::{self, Abandon};
use prism_state::{DataAction, data_impact};

use super::*;

fn mounting(called: &str, path: &str, at: &str) -> StackService {
    let mut service = service(called, "a", &[]);
    let paths = &mut Arc::make_mut(&mut service.workload.instance).attached.paths;
    paths.push(VolumeSpec {
        path: path.to_owned(),
        at: at.to_owned(),
        read_only: false,
    });
    service
}

fn db() -> StackService {
    mounting("db", "/srv/a", "/db/data")
}

fn running(services: Vec<StackService>) -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| node.allow_unsandboxed = true);
    cluster.up(services);
    cluster
}

fn losses(cluster: &TestCluster, services: Vec<StackService>) -> Vec<DataEffect> {
    let request = cluster.request(services);
    let changes = check_stack(&cluster.state, &request, cluster.now).unwrap();
    let action = DataAction::ApplyStack(&request.spec, &changes);
    let effects = data_impact(&cluster.state, &action).into_iter();
    effects
        .map(|it| it.effect)
        .filter(|it| it.is_loss())
        .collect()
}

#[test]
fn a_renamed_service_loses_only_data_that_leaves_its_paths() {
    let cluster = running(vec![db()]);
    for (path, at, expected) in [
        ("/srv/a", "/db/data", &[][..]),
        ("/srv/a", "/db", &[Abandon]),
        ("/srv/a", "/db/data/15", &[Abandon]),
        ("/srv/b", "/db", &[Abandon]),
        ("/srv/a", "/elsewhere", &[]),
    ] {
        let renamed = vec![mounting("postgres", path, at)];
        assert_eq!(losses(&cluster, renamed), expected, "{path}:{at}");
    }
}

#[test]
fn a_renamed_service_may_mount_the_parent_of_its_host_path() {
    let cluster = running(vec![mounting("db", "/srv/db/data", "/db/data")]);
    let renamed = vec![mounting("postgres", "/srv/db", "/db")];
    assert_eq!(losses(&cluster, renamed), []);
}

#[test]
fn another_user_of_the_data_hides_no_loss() {
    let dump = || mounting("dump", "/srv/a", "/db/data");
    let cluster = running(vec![db(), dump()]);
    for (path, at) in [("/srv/a", "/db"), ("/srv/b", "/db/data")] {
        let services = vec![mounting("postgres", path, at), dump()];
        assert_eq!(losses(&cluster, services), [Abandon], "{path}:{at}");
    }
}

#[test]
fn removing_one_user_of_shared_data_loses_nothing() {
    let dump = || mounting("dump", "/srv/a", "/db");
    let cluster = running(vec![db(), dump()]);
    assert_eq!(losses(&cluster, vec![dump()]), []);
}

#[test]
fn data_that_passes_between_two_services_is_compared() {
    let cluster = running(vec![db(), service("other", "a", &[])]);
    let services = vec![service("db", "a", &[]), mounting("other", "/srv/a", "/db")];
    assert_eq!(losses(&cluster, services), [Abandon]);
}

#[test]
fn a_renamed_service_is_compared_after_down() {
    let mut cluster = running(vec![db()]);
    cluster.run(Command::Stack(StackCommand::Delete {
        namespace: name("default"),
        name: name("shop"),
        volumes: false,
    }));
    cluster.settle();
    let renamed = |at| vec![mounting("postgres", "/srv/a", at)];
    assert_eq!(losses(&cluster, renamed("/db/data")), []);
    assert_eq!(losses(&cluster, renamed("/db")), [Abandon]);
}

#[test]
fn a_service_that_an_earlier_up_removed_is_compared_when_its_data_returns() {
    let web = || service("web", "a", &[]);
    let mut cluster = running(vec![db(), web()]);
    for _ in 0..2 {
        cluster.up(vec![web()]);
        cluster.settle();
    }
    assert_eq!(losses(&cluster, vec![db(), web()]), []);
    for called in ["db", "postgres", "web"] {
        let shifted = vec![mounting(called, "/srv/a", "/db")];
        assert_eq!(losses(&cluster, shifted), [Abandon], "{called}");
    }
}

#[test]
fn a_shift_that_was_accepted_with_a_rename_is_not_reported_again() {
    let mut cluster = running(vec![db()]);
    cluster.up(vec![mounting("postgres", "/srv/a", "/db")]);
    cluster.settle();
    assert_eq!(losses(&cluster, vec![mounting("db", "/srv/a", "/db")]), []);
}
