//! Tests stacks and the dependencies between their services.

mod backups;
mod kept_data;
mod partial;
mod replaced_files;
mod stop_order;
mod successors;

use std::sync::Arc;

use prism_spec::DependencyCondition::{self, Completed, Healthy};
use prism_spec::{StackMember, StackService, StackSpec, WorkloadDependency};
use prism_state::{
    Command, InstanceRecord, ServiceAction, StackCommand, StackRequest, State, WorkloadCommand,
    WorkloadRecord, check_stack, decide,
};
use prism_types::*;

use crate::cluster::*;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn service(called: &str, program: &str, needs: &[(&str, DependencyCondition)]) -> StackService {
    let mut workload = spec_with(program, "update: {deadline: 20s}");
    workload.name = name(called);
    let service = &mut Arc::make_mut(&mut workload.instance).service;
    service.stack = Some(StackMember {
        stack: name("shop"),
        service: called.into(),
    });
    for (other, condition) in needs {
        service.depends_on.push(WorkloadDependency {
            workload: name(other),
            condition: *condition,
            required: true,
            restart: false,
        });
    }
    StackService {
        name: called.into(),
        workload,
    }
}

fn app_with_db(db: &str) -> Vec<StackService> {
    vec![
        service("app", "a", &[("db", Healthy)]),
        service("db", db, &[]),
    ]
}

fn app_with_migration(program: &str) -> Vec<StackService> {
    let mut migrate = service("migrate", program, &[]);
    migrate.workload.policy.one_shot = true;
    vec![service("app", program, &[("migrate", Completed)]), migrate]
}

fn started(services: Vec<StackService>) -> TestCluster {
    let mut cluster = TestCluster::new(&[8]);
    cluster.up(services);
    cluster
}

impl TestCluster {
    fn request(&self, services: Vec<StackService>) -> StackRequest {
        let spec = StackSpec {
            name: name("shop"),
            namespace: name("default"),
            engine: Default::default(),
            services,
            inactive: Vec::new(),
            partial: false,
            source: Default::default(),
            revision_id: None,
            secrets: Vec::new(),
            files: Default::default(),
        };
        StackRequest {
            spec: Arc::new(spec),
            seed: Id::new(self.now.0, 0),
            expected_version: None,
            checked_services: Vec::new(),
            emptied: Vec::new(),
            compose_keys: Default::default(),
            edits: Default::default(),
        }
    }

    fn submit_stack(&mut self, services: Vec<StackService>) {
        self.run(Command::Stack(StackCommand::Apply(Box::new(
            self.request(services),
        ))));
    }

    fn up(&mut self, services: Vec<StackService>) {
        self.submit_stack(services);
        self.steps(40);
        self.state.check_invariants().unwrap();
    }

    fn delete_with_volumes(&mut self) {
        self.run(Command::Stack(StackCommand::Delete {
            namespace: name("default"),
            name: name("shop"),
            volumes: true,
        }));
    }

    fn plan(&self, services: Vec<StackService>) -> Result<Vec<ServiceAction>, Rejection> {
        let changes = check_stack(&self.state, &self.request(services), self.now)?;
        Ok(changes.iter().map(|change| change.action).collect())
    }

    fn member(&self, called: &str) -> &WorkloadRecord {
        self.state
            .workload_named(&name("default"), &name(called))
            .unwrap()
    }

    fn ready_replica(&self, called: &str) -> Option<&InstanceRecord> {
        self.state
            .instances_of(self.member(called).id)
            .find(|i| i.is_ready())
    }

    fn program(&self, called: &str) -> Option<&str> {
        Some(self.ready_replica(called)?.spec.env["PROGRAM"].as_str())
    }

    fn exit_with(&mut self, called: &str, exit: ExitStatus) {
        let mut report = RunReport::not_started(self.now, "");
        (report.exit, report.cause) = (exit, StopCause::None);
        self.report(
            self.ready_replica(called).unwrap().id,
            InstancePhase::Exited(report),
        );
        self.settle();
    }
}

#[test]
fn a_missing_dependency_waits_visibly_past_the_deadline() {
    let mut cluster = started(vec![service("app", "a", &[("db", Healthy)])]);
    cluster.settle();
    assert_eq!(
        cluster.member("app").rollout.waiting.as_deref(),
        Some("waiting for db, which does not exist")
    );
    cluster.up(app_with_db("a"));
    assert_eq!(cluster.member("app").rollout.phase, RolloutPhase::Complete);
}

#[test]
fn a_dependency_cycle_is_refused() {
    let services = vec![
        service("a", "a", &[("b", Healthy)]),
        service("b", "a", &[("a", Healthy)]),
    ];
    let error = TestCluster::new(&[8]).plan(services).unwrap_err();
    assert!(error.message.contains("a -> b -> a"));
}

#[test]
fn a_failed_dependency_keeps_its_dependent_from_starting() {
    let cluster = started(app_with_db("sick"));
    let failure = cluster.member("app").rollout.failure.as_ref().unwrap();
    assert_eq!(failure.reason, WorkloadReason::DependencyFailed);
    assert_eq!(cluster.program("app"), None);
}

#[test]
fn a_failed_migration_keeps_the_old_app_until_a_retry_succeeds() {
    let mut cluster = started(app_with_migration("a"));
    assert_eq!(cluster.program("app"), None);
    cluster.exit_with("migrate", ExitStatus::Code(0));
    for (code, serving) in [(1, "a"), (0, "b")] {
        cluster.up(app_with_migration("b"));
        cluster.exit_with("migrate", ExitStatus::Code(code));
        assert_eq!(
            (cluster.program("app"), cluster.program("migrate")),
            (Some(serving), None)
        );
    }
    assert_eq!(
        cluster.plan(app_with_migration("b")).unwrap(),
        [ServiceAction::Unchanged; 2]
    );
}

#[test]
fn only_a_dependent_with_restart_follows_an_update() {
    for (restart, action) in [
        (false, ServiceAction::Unchanged),
        (true, ServiceAction::Restart),
    ] {
        let [old, new] = ["a", "b"].map(|db| {
            let mut services = app_with_db(db);
            Arc::make_mut(&mut services[0].workload.instance)
                .service
                .depends_on[0]
                .restart = restart;
            services
        });
        assert_eq!(
            started(old).plan(new).unwrap(),
            [action, ServiceAction::Update]
        );
    }
}

#[test]
fn a_service_that_exits_successfully_is_completed_until_the_next_up() {
    let mut cluster = started(app_with_db("a"));
    cluster.exit_with("app", ExitStatus::Code(0));
    assert!(cluster.state.is_completed(cluster.member("app")));
    cluster.up(app_with_db("a"));
    assert_eq!(cluster.program("app"), Some("a"));
}

#[test]
fn a_renamed_service_takes_over_its_port() {
    let [old, new] = ["old", "new"].map(|called| {
        let mut service = service(called, "a", &[]);
        service
            .workload
            .policy
            .publish
            .push("8080".parse().unwrap());
        vec![service]
    });
    assert_eq!(
        started(old).plan(new).unwrap(),
        [ServiceAction::Create, ServiceAction::Remove]
    );
}

#[test]
fn a_service_cannot_be_deleted_directly() {
    let cluster = started(app_with_db("a"));
    let command = Command::Workload(WorkloadCommand::Delete {
        id: cluster.member("db").id,
        volumes: false,
    });
    assert_eq!(
        decide(&cluster.state, &command, cluster.now)
            .unwrap_err()
            .reason,
        Reason::Conflict
    );
}

#[test]
fn a_stack_survives_a_change_of_leader() {
    let state = started(app_with_db("a")).state;
    assert!(
        State::load(state.entries())
            .unwrap()
            .stacks()
            .eq(state.stacks())
    );
}

#[test]
fn dependents_stop_first_when_a_stack_is_deleted() {
    let mut cluster = started(app_with_db("a"));
    cluster.run(Command::Stack(StackCommand::Delete {
        namespace: name("default"),
        name: name("shop"),
        volumes: false,
    }));
    cluster.reconcile();
    assert_eq!(
        (cluster.program("app"), cluster.program("db")),
        (None, Some("a"))
    );
    cluster.settle();
    assert_eq!(cluster.state.stacks().count(), 0);
}

#[test]
fn a_group_with_data_stays_on_its_offline_node() {
    let mut services = app_with_db("a");
    for service in &mut services {
        service.workload.policy.colocate = Some(name("shop"));
    }
    Arc::make_mut(&mut services[1].workload.instance)
        .attached
        .clone_from(&with_volume("a", "").instance.attached);
    let mut cluster = started(services);
    cluster.register(1, 8);
    cluster.disconnect(0);
    cluster.settle();
    assert!(cluster.state.instances().all(|i| i.node == Some(node(0))));
}

#[test]
fn a_rollback_after_the_data_check_refuses_the_apply() {
    let mut cluster = started(app_with_db("a"));
    cluster.up(app_with_db("b"));
    let db = cluster.member("db");
    let id = db.id;
    let checked = prism_state::ExpectedVersion {
        revision: db.revision,
        version: Some(db.version),
    };
    let mut request = cluster.request(app_with_db("c"));
    request.checked_services.push((id, checked));
    check_stack(&cluster.state, &request, cluster.now).unwrap();
    cluster.run(Command::Workload(WorkloadCommand::Change {
        id,
        expected: None,
        change: prism_state::WorkloadChange::Rollback { to: Some(1) },
    }));
    let refusal = check_stack(&cluster.state, &request, cluster.now).unwrap_err();
    assert_eq!(
        (refusal.reason, refusal.retryable),
        (Reason::Conflict, true)
    );
}

#[test]
fn deleting_volumes_includes_a_removed_service_that_is_still_stopping() {
    let mut cluster = started(app_with_db("a"));
    let request = cluster.request(vec![service("db", "a", &[])]);
    cluster.run(Command::Stack(StackCommand::Apply(Box::new(request))));
    cluster.delete_with_volumes();
    assert!(cluster.member("app").remove_volumes);
}

#[test]
fn a_stack_releases_the_image_volumes_of_a_former_service() {
    let mut cluster = started(app_with_db("a"));
    cluster.up(vec![service("db", "a", &[])]);
    cluster.settle();
    cluster.delete_with_volumes();
    let released = ["app", "other"].map(|owner| {
        let volume = prism_spec::image_volume_name(&name(owner), 1, "/data");
        cluster.state.stack_releases_volume(
            cluster.state.stacks().next().unwrap(),
            &format!("default.{volume}"),
        )
    });
    assert_eq!(released, [true, false]);
}

#[test]
fn a_volume_that_became_external_is_not_released() {
    for last in [Some(Bytes(0)), None] {
        let mut cluster = TestCluster::new(&[8]);
        for size in [Some(Bytes(0)), last] {
            let mut db = service("db", "a", &[]);
            Arc::make_mut(&mut db.workload.instance)
                .attached
                .volumes
                .push(prism_spec::NamedVolume {
                    name: name("data"),
                    at: "/data".into(),
                    read_only: None,
                    size,
                    keep: size.is_some(),
                    managed: Some("default.data".into()),
                    subpath: None,
                    no_copy: false,
                    file: false,
                    sync: None,
                });
            cluster.run(Command::Stack(StackCommand::Apply(Box::new(
                cluster.request(vec![db]),
            ))));
        }
        cluster.delete_with_volumes();
        assert_eq!(
            cluster
                .state
                .stack_releases_volume(cluster.state.stacks().next().unwrap(), "default.data"),
            last.is_some()
        );
    }
}

#[test]
fn a_migration_finishes_before_the_next_starts() {
    let mut cluster = started(app_with_migration("a"));
    cluster.up(app_with_migration("b"));
    cluster.settle();
    for program in ["a", "b"] {
        assert_eq!(
            (cluster.program("migrate"), cluster.program("app")),
            (Some(program), None)
        );
        cluster.exit_with("migrate", ExitStatus::Code(0));
    }
    assert_eq!(cluster.program("app"), Some("b"));
}

fn db_with_migration(db: &str, called: &str) -> Vec<StackService> {
    let mut migrate = service(called, "a", &[("db", Healthy)]);
    migrate.workload.policy.one_shot = true;
    vec![service("db", db, &[]), migrate]
}

#[test]
fn a_database_is_not_replaced_during_a_migration() {
    let mut cluster = started(db_with_migration("a", "migrate"));
    cluster.up(db_with_migration("b", "migrate"));
    assert_eq!(cluster.program("db"), Some("a"));
    cluster.exit_with("migrate", ExitStatus::Code(0));
    assert_eq!(cluster.program("db"), Some("b"));
}

#[test]
fn a_renamed_migration_waits_until_the_old_one_is_stopped() {
    let mut cluster = started(db_with_migration("a", "old"));
    cluster.up(db_with_migration("a", "new"));
    assert_eq!(
        (cluster.program("old"), cluster.program("new")),
        (Some("a"), None)
    );
    cluster.run(Command::Workload(WorkloadCommand::Change {
        id: cluster.member("old").id,
        expected: None,
        change: prism_state::WorkloadChange::Stop,
    }));
    cluster.settle();
    assert_eq!(cluster.program("new"), Some("a"));
}

#[test]
fn a_slow_start_outlasts_repeated_ups_and_then_releases_its_dependents() {
    let slow = || {
        vec![
            service("app", "b", &[("db", Healthy)]),
            service("db", "import", &[]),
        ]
    };
    for mut cluster in [TestCluster::new(&[8]), started(app_with_db("a"))] {
        cluster.up(slow());
        let id = cluster
            .member("db")
            .rollout
            .failure
            .as_ref()
            .unwrap()
            .instance
            .unwrap();
        cluster.up(slow());
        cluster.settle();
        assert!(cluster.state.instance(id).unwrap().is_initialising());
        assert_ne!(cluster.program("app"), Some("b"));
        cluster.report_ready(id, &[]);
        cluster.settle();
        assert_eq!(
            (cluster.program("db"), cluster.program("app")),
            (Some("import"), Some("b"))
        );
        assert_eq!(cluster.member("db").rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn up_starts_a_crashed_service_with_its_files() {
    for called in ["app", "db"] {
        let mut cluster = started(app_with_db("a"));
        let id = cluster.ready_replica(called).unwrap().id;
        cluster.exit_with(called, ExitStatus::Code(1));
        assert!(
            cluster
                .plan(app_with_db("a"))
                .unwrap()
                .contains(&ServiceAction::Restart)
        );
        cluster.up(app_with_db("a"));
        assert_eq!(cluster.ready_replica(called).unwrap().id, id);
        assert_eq!(cluster.member(called).rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn a_resumed_service_that_crashes_again_fails_its_rollout() {
    let mut cluster = started(app_with_db("a"));
    cluster.exit_with("db", ExitStatus::Code(1));
    cluster.submit_stack(app_with_db("a"));
    cluster.steps(3);
    cluster.exit_with("db", ExitStatus::Code(1));
    let failure = cluster.member("db").rollout.failure.as_ref().unwrap();
    assert_eq!(failure.reason, WorkloadReason::Exited);
}
