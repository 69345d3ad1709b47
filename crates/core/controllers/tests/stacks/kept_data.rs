//! Tests that host paths are remembered after `stack down` and `workload rm`.

use prism_spec::VolumeSpec;
use prism_state::{
    ClusterCommand, DataAction, DataEffect, StackCommand, WorkloadCommand, data_impact,
};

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
    cluster.register_with(0, 8, |node| node.allow_unsandboxed = true);
    cluster.up(database(path));
    cluster
}

fn down(cluster: &mut TestCluster) {
    cluster.run(Command::Stack(StackCommand::Delete {
        namespace: name("default"),
        name: name("shop"),
        volumes: false,
    }));
    cluster.settle();
}

fn remove_node(cluster: &mut TestCluster) {
    cluster.disconnect(0);
    cluster.run(Command::Cluster(ClusterCommand::RemoveNode { id: node(0) }));
    cluster.settle();
}

fn effects_of_up(cluster: &TestCluster, path: &str) -> Vec<DataEffect> {
    effects_of(cluster, database(path))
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

/// A stack that is down and has its data on node 1, although node 0 is filled first.
fn down_on_second_node() -> TestCluster {
    let mut cluster = TestCluster::new(&[8, 8]);
    cluster.register_with(1, 8, |node| node.allow_unsandboxed = true);
    cluster.up(database_on("n1"));
    assert_eq!(ready_nodes(&cluster), [node(1)]);
    down(&mut cluster);
    cluster.register_with(0, 8, |node| node.allow_unsandboxed = true);
    cluster
}

fn ready_nodes(cluster: &TestCluster) -> Vec<NodeId> {
    let ready = cluster.state.instances().filter(|i| i.is_ready());
    ready.filter_map(|i| i.node).collect()
}

fn database_on(node_name: &str) -> Vec<StackService> {
    let pinned = spec_with("a", &format!("constraints: {{node.name: {node_name}}}"));
    let mut services = database("/srv/a");
    Arc::make_mut(&mut services[0].workload.instance)
        .attached
        .placement
        .clone_from(&pinned.instance.attached.placement);
    services
}

#[test]
fn a_service_returns_to_its_host_path_under_any_name() {
    for called in ["db", "renamed"] {
        let (mut cluster, mut services) = (down_on_second_node(), database("/srv/a"));
        services[0].workload.name = name(called);
        cluster.up(services);
        assert_eq!(ready_nodes(&cluster), [node(1)]);
    }
}

#[test]
fn an_up_without_the_service_does_not_forget_its_node() {
    let mut cluster = down_on_second_node();
    cluster.up(vec![service("web", "a", &[])]);
    cluster.up(database("/srv/a"));
    assert_eq!(ready_nodes(&cluster), [node(1)]);
}

#[test]
fn repeated_downs_do_not_end_the_wait_for_an_offline_node() {
    let mut cluster = down_on_second_node();
    cluster.disconnect(1);
    for _ in 0..2 {
        cluster.up(database("/srv/a"));
        assert_eq!(cluster.program("db"), None);
        down(&mut cluster);
    }
}

#[test]
fn excluding_the_node_after_down_abandons_its_data() {
    let mut cluster = down_on_second_node();
    let spec = cluster.request(database_on("n0")).spec;
    let entries = data_impact(&cluster.state, &DataAction::ApplyStack(&spec, &[]));
    assert_eq!(entries[0].effect, DataEffect::Abandon);
    cluster.up(database_on("n0"));
    assert_eq!(ready_nodes(&cluster), [node(0)]);
}

fn effects_of(cluster: &TestCluster, services: Vec<StackService>) -> Vec<DataEffect> {
    let spec = cluster.request(services).spec;
    let entries = data_impact(&cluster.state, &DataAction::ApplyStack(&spec, &[]));
    entries.iter().map(|entry| entry.effect).collect()
}

fn shifted(mut services: Vec<StackService>) -> Vec<StackService> {
    Arc::make_mut(&mut services[0].workload.instance)
        .attached
        .paths[0]
        .at
        .push_str("/sub");
    services
}

#[test]
fn shifting_a_mount_after_down_abandons_its_data() {
    let mut cluster = running_on("/srv/a");
    down(&mut cluster);
    assert_eq!(
        effects_of(&cluster, shifted(database("/srv/a"))),
        [DataEffect::Abandon]
    );
}

#[test]
fn an_accepted_shift_is_not_reported_again() {
    let mut cluster = running_on("/srv/a");
    down(&mut cluster);
    cluster.up(database("/srv/a"));
    cluster.up(shifted(database("/srv/a")));
    down(&mut cluster);
    assert!(effects_of(&cluster, shifted(database("/srv/a"))).is_empty());
}

#[test]
fn a_global_service_is_compared_after_down() {
    let global = || {
        let mut services = database("/srv/a");
        services[0].workload.policy.per_node = true;
        services
    };
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| node.allow_unsandboxed = true);
    cluster.up(global());
    down(&mut cluster);
    assert!(effects_of(&cluster, global()).is_empty());
    assert_eq!(
        effects_of(&cluster, shifted(global())),
        [DataEffect::Abandon]
    );
    remove_node(&mut cluster);
    assert_eq!(effects_of(&cluster, global()), [DataEffect::Keep]);
}

fn standalone(path: &str) -> prism_spec::WorkloadSpec {
    let mut spec = database(path).remove(0).workload;
    Arc::make_mut(&mut spec.instance).service.stack = None;
    spec
}

fn after_rm(volumes: bool) -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.register_with(0, 8, |node| node.allow_unsandboxed = true);
    cluster.apply(standalone("/srv/a"));
    cluster.steps(40);
    cluster.run(Command::Workload(WorkloadCommand::Delete {
        id: WORKLOAD,
        volumes,
    }));
    cluster.settle();
    cluster
}

fn effects_of_apply(state: &State, path: &str) -> Vec<DataEffect> {
    let entries = data_impact(state, &DataAction::Apply(&standalone(path)));
    entries.iter().map(|entry| entry.effect).collect()
}

#[test]
fn another_source_after_rm_is_reported_even_after_a_reload() {
    let state = State::load(after_rm(false).state.entries()).unwrap();
    assert!(effects_of_apply(&state, "/srv/a").is_empty());
    assert_eq!(effects_of_apply(&state, "/srv/b"), [DataEffect::Keep]);
}

#[test]
fn a_lost_host_path_is_reported_after_rm() {
    let mut cluster = after_rm(false);
    remove_node(&mut cluster);
    assert_eq!(
        effects_of_apply(&cluster.state, "/srv/a"),
        [DataEffect::Keep]
    );
}

#[test]
fn rm_with_volumes_keeps_no_mounts() {
    assert!(effects_of_apply(&after_rm(true).state, "/srv/b").is_empty());
}

/// Two services that share a node, each with an image volume.
fn colocated_pair() -> Vec<StackService> {
    let mut services = vec![service("db", "a", &[]), service("web", "a", &[])];
    for it in &mut services {
        it.workload.policy.colocate = Some(name("shop"));
        Arc::make_mut(&mut it.workload.instance)
            .resolved
            .image_config
            .volumes = ["/data".to_owned()].into();
    }
    services
}

fn volume_of(called: &str) -> String {
    format!(
        "default.{}",
        prism_spec::image_volume_name(&name(called), 0, "/data")
    )
}

fn report_volumes(cluster: &mut TestCluster, number: u32, services: &[&str]) {
    cluster.register_with(number, 8, |node| {
        node.offers.managed_volumes = services
            .iter()
            .map(|it| (volume_of(it), prism_types::Bytes(0)))
            .collect();
    });
}

#[test]
fn a_group_whose_volumes_are_on_two_nodes_is_refused() {
    let (mut cluster, services) = (TestCluster::new(&[8, 8]), colocated_pair());
    let specs = Vec::from_iter(services.iter().map(|it| &it.workload));
    report_volumes(&mut cluster, 0, &["db"]);
    cluster
        .state
        .check_colocated_volumes(specs.clone())
        .unwrap();
    report_volumes(&mut cluster, 1, &["web"]);
    assert!(cluster.state.check_colocated_volumes(specs).is_err());
}

#[test]
fn a_removed_volume_returns_to_the_node_of_its_stack() {
    let mut cluster = TestCluster::new(&[8, 8]);
    report_volumes(&mut cluster, 1, &["db", "web"]);
    cluster.up(colocated_pair());
    down(&mut cluster);
    report_volumes(&mut cluster, 1, &["db"]);
    let subject = prism_state::DataSubject::Volume(volume_of("web"));
    assert_eq!(cluster.state.kept_volume_node(&subject), Some(node(1)));
}

#[test]
fn a_migration_runs_again_only_if_a_dependency_lost_its_data() {
    let services = || {
        let mut migrate = service("migrate", "a", &[("pooler", Healthy)]);
        migrate.workload.policy.one_shot = true;
        let pooler = service("pooler", "a", &[("db", Healthy)]);
        vec![
            service("db", "a", &[]),
            service("cache", "a", &[]),
            pooler,
            migrate,
        ]
    };
    for (emptied, expected) in [("cache", false), ("db", true)] {
        let mut cluster = started(services());
        cluster.exit_with("migrate", ExitStatus::Code(0));
        let mut request = cluster.request(services());
        request.emptied.push(name(emptied));
        cluster.run(Command::Stack(StackCommand::Apply(Box::new(request))));
        cluster.steps(40);
        assert_eq!(cluster.ready_replica("migrate").is_some(), expected);
    }
}
