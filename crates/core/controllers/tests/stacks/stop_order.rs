//! Tests that dependents stop first, however long they take.

use prism_state::{ClusterCommand, DrainStage, WorkloadCommand};

use super::*;

fn with_data(mut service: StackService) -> StackService {
    let spec = Arc::make_mut(&mut service.workload.instance);
    spec.attached
        .clone_from(&with_volume("a", "").instance.attached);
    spec.grace = Some(Millis(3_600_000));
    service
}

impl TestCluster {
    /// Lets ten minutes pass in which no instance starts or exits.
    fn stall(&mut self) {
        for _ in 0..10 {
            self.run(Command::Cluster(ClusterCommand::Tick));
            self.reconcile();
            self.now = self.now.after(Millis(60_000));
        }
    }

    /// Checks that `db` runs for as long as `app` takes to exit after `change`, and stops afterwards.
    fn assert_app_stops_first(&mut self, change: impl FnOnce(&mut Self)) {
        let ids = ["app", "db"].map(|called| self.ready_replica(called).unwrap().id);
        let states = |cluster: &Self| {
            ids.map(|id| {
                cluster
                    .state
                    .instance(id)
                    .map_or(InstanceState::Stopped, |i| i.state)
            })
        };
        change(self);
        for _ in 0..200 {
            self.run(Command::Cluster(ClusterCommand::Tick));
            self.reconcile();
            if states(self) != [InstanceState::Running; 2] {
                break;
            }
            self.step();
        }
        self.stall();
        assert_eq!(
            states(self),
            [InstanceState::Stopping, InstanceState::Running]
        );
        self.settle();
        // A replica with data waits for its drained node as a pending instance.
        for state in states(self) {
            assert!(
                matches!(state, InstanceState::Stopped | InstanceState::Pending),
                "{state:?}"
            );
        }
    }

    fn assert_drains_in_order(&mut self, limit: Option<Millis>) {
        self.assert_app_stops_first(|c| {
            c.run(Command::Cluster(ClusterCommand::Drain {
                id: node(0),
                limit,
            }))
        });
        let drain = self.state.node(node(0)).unwrap().record().drain;
        assert_eq!(drain.unwrap().phase, DrainStage::Done);
    }
}

#[test]
fn down_keeps_the_order_without_a_time_limit() {
    started(app_with_db("a")).assert_app_stops_first(TestCluster::delete_with_volumes);
}

#[test]
fn services_removed_by_one_up_stop_in_order() {
    started(app_with_db("a"))
        .assert_app_stops_first(|c| c.submit_stack(vec![service("other", "a", &[])]));
}

#[test]
fn services_scaled_to_zero_by_one_up_stop_in_order() {
    let mut services = app_with_db("a");
    for service in &mut services {
        service.workload.replicas = Some(0);
    }
    started(app_with_db("a")).assert_app_stops_first(|c| c.submit_stack(services));
}

#[test]
fn an_updated_service_outlasts_a_removed_dependent() {
    let mut cluster = started(vec![
        service("app", "a", &[("db", Healthy)]),
        with_data(service("db", "a", &[])),
    ]);
    cluster.assert_app_stops_first(|c| c.submit_stack(vec![with_data(service("db", "b", &[]))]));
    assert_eq!(cluster.program("db"), Some("b"));
}

#[test]
fn a_removed_service_outlasts_the_revision_that_used_it() {
    started(app_with_db("a"))
        .assert_app_stops_first(|c| c.submit_stack(vec![service("app", "b", &[])]));
}

#[test]
fn a_drain_keeps_the_order_after_its_deadline() {
    started(app_with_db("a")).assert_drains_in_order(Some(Millis(0)));
}

#[test]
fn a_drain_moves_dependents_first() {
    let mut cluster = started(app_with_db("a"));
    cluster.register(1, 8);
    cluster.assert_drains_in_order(None);
}

#[test]
fn a_drain_keeps_the_order_across_a_finished_migration() {
    let mut migrate = service("migrate", "a", &[("db", Healthy)]);
    migrate.workload.policy.one_shot = true;
    let mut cluster = started(vec![
        with_data(service("app", "a", &[("migrate", Completed)])),
        migrate,
        with_data(service("db", "a", &[])),
    ]);
    cluster.exit_with("migrate", ExitStatus::Code(0));
    cluster.assert_drains_in_order(None);
}

#[test]
fn a_dependent_that_cannot_move_does_not_block_a_drain() {
    let mut cluster = started(vec![
        with_data(service("app", "a", &[("db", Healthy)])),
        service("db", "a", &[]),
    ]);
    cluster.register(1, 8);
    cluster.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    cluster.settle();
    assert!(cluster.state.node(node(0)).unwrap().instances().is_empty());
}

#[test]
fn a_grace_period_does_not_use_up_the_rollout_deadline() {
    let mut cluster = started(vec![with_data(service("db", "a", &[]))]);
    cluster.submit_stack(vec![with_data(service("db", "b", &[]))]);
    cluster.stall();
    cluster.settle();
    assert_eq!(cluster.program("db"), Some("b"));
}

#[test]
fn a_renamed_service_waits_for_its_volume() {
    let services = |db: &str| {
        vec![
            service("app", "a", &[(db, Healthy)]),
            with_data(service(db, "a", &[])),
        ]
    };
    let mut cluster = started(services("old"));
    cluster.submit_stack(services("new"));
    cluster.stall();
    assert_eq!(
        cluster.state.instances_of(cluster.member("new").id).count(),
        0
    );
    cluster.settle();
    assert_eq!(cluster.program("new"), Some("a"));
}

#[test]
fn a_drain_lets_a_migration_with_data_finish() {
    let mut migrate = with_data(service("migrate", "a", &[]));
    migrate.workload.policy.one_shot = true;
    let mut cluster = started(vec![migrate]);
    cluster.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    cluster.steps(4);
    assert_eq!(cluster.program("migrate"), Some("a"));
}

#[test]
fn a_removed_service_does_not_block_the_update_or_renaming_of_its_dependency() {
    for db in ["db", "renamed"] {
        let mut cluster = started(vec![
            service("app", "a", &[("pooler", Healthy)]),
            service("pooler", "a", &[("db", Healthy)]),
            with_data(service("db", "a", &[])),
        ]);
        cluster.settle();
        cluster.up(vec![
            service("app", "b", &[(db, Healthy)]),
            with_data(service(db, "b", &[])),
        ]);
        cluster.settle();
        assert_eq!(cluster.program(db), Some("b"));
        assert_eq!(cluster.program("app"), Some("b"));
    }
}

#[test]
fn a_drain_that_cannot_finish_does_not_block_scaling_down() {
    let mut cluster = started(app_with_db("a"));
    cluster.run(Command::Cluster(ClusterCommand::Drain {
        id: node(0),
        limit: None,
    }));
    cluster.run(Command::Workload(WorkloadCommand::Change {
        id: cluster.member("db").id,
        expected: None,
        change: prism_state::WorkloadChange::Scale(0),
    }));
    cluster.steps(4);
    assert_eq!(cluster.program("db"), None);
}

#[test]
fn a_stop_names_the_removed_migration_that_it_waits_for() {
    let mut cluster = started(db_with_migration("a", "old"));
    cluster.up(vec![service("db", "a", &[])]);
    assert_eq!(cluster.state.stop_wait(cluster.member("db")), None);
    for (called, waits) in [("db", true), ("old", false)] {
        cluster.run(Command::Workload(WorkloadCommand::Change {
            id: cluster.member(called).id,
            expected: None,
            change: prism_state::WorkloadChange::Stop,
        }));
        cluster.steps(20);
        let why = cluster
            .state
            .stop_wait(cluster.member("db"))
            .unwrap_or_default();
        assert_eq!(why.contains("workload stop old"), waits);
        assert_eq!(cluster.program("db").is_some(), waits);
    }
}
