//! Tests that a request does not delete a database which a replica creates after the request's search.

use prism_spec::WorkloadSpec;
use prism_state::{
    AppCommand, AppRecord, AppRequest, ClusterCommand, Command, DiscardedReplica, OwnFilesVerdict,
    ReplicaConsent, SurveyedReplica, WorkloadChange, WorkloadCommand,
};
use prism_types::{DatabaseKind, Id, InstanceId, OwnFiles, RolloutPhase, WorkloadId};

use crate::cluster::*;
use crate::own_files::{app, database, with_data};
use crate::set_aside::surveyed_app;

impl TestCluster {
    /// Plays the check of a request, whose search finds no database.
    fn check_request(&mut self, replicas: Vec<DiscardedReplica>, accepts_loss: bool) {
        let surveyed = Vec::from_iter(replicas.into_iter().map(|replica| SurveyedReplica {
            usable_volumes: replica.new_volumes().map(|it| it.name.clone()).collect(),
            files: Some(OwnFiles::default()),
            replica,
        }));
        let handovers = OwnFilesVerdict::of(&surveyed).handovers;
        let consents = ReplicaConsent::of(&surveyed, &handovers, accepts_loss);
        self.run(Command::Workload(WorkloadCommand::ReleaseReplicas(
            consents,
        )));
    }

    fn deploy(&mut self, spec: WorkloadSpec, accepts_loss: bool) {
        self.check_request(self.state.discarded_by_apply(&spec), accepts_loss);
        self.roll_out(spec);
    }

    /// Deploys an app whose main workload is [`WORKLOAD`], with or without a second process.
    fn deploy_processes(&mut self, program: &str, has_worker: bool) {
        let (main, mut worker) = (app(program, ""), app(program, ""));
        let (namespace, name) = (main.instance.namespace.clone(), main.name.clone());
        worker.name = format!("{name}-worker").parse().unwrap();
        let stored = self.state.app(&namespace, &name).cloned();
        let record = stored.unwrap_or_else(|| AppRecord {
            workloads: [("web".to_owned(), WORKLOAD)].into(),
            ..AppRecord::new(namespace, name)
        });
        let mut workloads = vec![("web".to_owned(), main)];
        workloads.extend(has_worker.then(|| ("worker".to_owned(), worker)));
        self.run(Command::App(AppCommand::Apply(Box::new(AppRequest {
            record,
            workloads,
            seed: Id(7),
            checked: Vec::new(),
        }))));
        self.settle();
    }

    /// The replicas that a client waits for, each with whether it has a database.
    fn findings(&self) -> Vec<(InstanceId, bool)> {
        let main = self.state.workload(WORKLOAD).unwrap();
        let replicas = self.state.set_aside_by(main).into_iter();
        replicas.map(|it| (it.id, it.finding.is_some())).collect()
    }

    fn is_listed(&self, id: InstanceId) -> bool {
        !self
            .state
            .is_former_instance(self.state.instance(id).unwrap())
    }
}

fn deploy(cluster: &mut TestCluster, accepts_loss: bool) {
    cluster.deploy(app("b", ""), accepts_loss);
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
}

fn deploy_stop_first(cluster: &mut TestCluster, accepts_loss: bool) {
    cluster.deploy(app("b", "update: {order: stop-first}"), accepts_loss);
    assert_eq!(cluster.phase(), RolloutPhase::Complete);
}

fn deploy_while_stopped(cluster: &mut TestCluster, accepts_loss: bool) {
    cluster.change(WorkloadChange::Stop);
    cluster.settle();
    cluster.deploy(app("b", ""), accepts_loss);
    cluster.change(WorkloadChange::Start);
    cluster.settle();
}

fn leave_app(cluster: &mut TestCluster, accepts_loss: bool) {
    cluster.deploy(spec("b", 1), accepts_loss);
}

fn scale_to_zero(cluster: &mut TestCluster, accepts_loss: bool) {
    cluster.deploy(app("a", "replicas: 0"), accepts_loss);
}

fn drain(cluster: &mut TestCluster, accepts_loss: bool) {
    let (id, limit) = (node(0), None);
    cluster.check_request(cluster.state.discarded_by_drain(id), accepts_loss);
    cluster.run(Command::Cluster(ClusterCommand::Drain { id, limit }));
    cluster.settle();
    assert_eq!(cluster.ready_on(1), 1);
}

const REQUESTS: [fn(&mut TestCluster, bool); 6] = [
    deploy,
    deploy_stop_first,
    deploy_while_stopped,
    leave_app,
    scale_to_zero,
    drain,
];

#[test]
fn a_request_deletes_a_replica_only_if_it_has_stopped_without_a_database() {
    for request in REQUESTS {
        for has_database in [true, false] {
            let (mut cluster, old) = surveyed_app("");
            request(&mut cluster, false);
            assert_eq!(cluster.state.stopped_set_aside_replicas()[0].id, old);
            assert!(!cluster.is_listed(old));
            assert_eq!(cluster.findings(), [(old, false)]);
            cluster.record_survey(old, has_database, false);
            let expected = Vec::from_iter(has_database.then_some((old, true)));
            assert_eq!(cluster.findings(), expected);
            assert_eq!(cluster.is_undeleted(old), has_database);
            assert_eq!(cluster.is_listed(old), has_database);
            assert_eq!(cluster.hold_message().is_some(), has_database);
        }
    }
}

#[test]
fn a_request_that_accepts_the_loss_needs_no_second_search() {
    for request in REQUESTS {
        let (mut cluster, old) = surveyed_app("");
        request(&mut cluster, true);
        assert_eq!(cluster.findings(), []);
        assert!(!cluster.is_undeleted(old));
    }
}

#[test]
fn the_consent_of_a_refused_request_does_not_cover_the_next() {
    for request in REQUESTS {
        let (mut cluster, old) = surveyed_app("");
        cluster.check_request(cluster.state.discarded_by_removal(WORKLOAD), true);
        request(&mut cluster, false);
        assert!(cluster.is_undeleted(old));
    }
}

#[test]
fn consent_ends_with_a_failed_rollout() {
    let (mut cluster, old) = surveyed_app("");
    cluster.deploy(app("crash", ""), true);
    assert_eq!(cluster.ready_ids(), [old]);
    cluster.roll_out(app("b", ""));
    assert!(cluster.is_undeleted(old));
}

#[test]
fn consent_ends_with_a_cancelled_drain() {
    let (mut cluster, old) = surveyed_app("");
    let (id, limit) = (node(0), None);
    cluster.check_request(cluster.state.discarded_by_drain(id), true);
    cluster.run(Command::Cluster(ClusterCommand::Drain { id, limit }));
    cluster.run(Command::Cluster(ClusterCommand::Cordon { id, on: false }));
    cluster.roll_out(app("b", ""));
    assert!(cluster.is_undeleted(old));
}

#[test]
fn a_new_volume_covers_only_the_databases_in_it() {
    for (path, is_kept) in [("/data/orders.db", false), ("/app/late.db", true)] {
        let (mut cluster, old) = surveyed_app("");
        cluster.find_databases_in(&[0]);
        cluster.deploy(with_data(app("b", "")), false);
        assert_eq!(cluster.serving(), [(0, "b")]);
        cluster.run(Command::Workload(WorkloadCommand::RecordDatabases {
            id: old,
            databases: database(DatabaseKind::Sqlite, path, None)
                .unwrap()
                .databases,
            may_change: false,
        }));
        cluster.settle();
        assert_eq!(cluster.is_undeleted(old), is_kept);
    }
}

#[test]
fn a_volume_that_the_app_never_got_covers_nothing() {
    let (mut cluster, old) = surveyed_app("");
    let refused = with_data(app("b", ""));
    cluster.check_request(cluster.state.discarded_by_apply(&refused), false);
    cluster.roll_out(app("c", ""));
    cluster.record_survey(old, true, false);
    assert!(cluster.is_undeleted(old));
}

/// An app whose worker a deploy has removed, with that workload and its replica.
fn without_worker(accepts_loss: bool) -> (TestCluster, WorkloadId, InstanceId) {
    let (mut cluster, main) = surveyed_app("");
    cluster.deploy_processes("a", true);
    let id = cluster
        .state
        .workloads()
        .map(|it| it.id)
        .find(|id| *id != WORKLOAD)
        .unwrap();
    let replicas = cluster.state.discarded_by_removal(id);
    let old = replicas[0].id;
    cluster.check_request(replicas, accepts_loss);
    cluster.deploy_processes("b", false);
    cluster.record_survey(main, false, false);
    (cluster, id, old)
}

#[test]
fn a_removed_process_without_a_database_is_deleted_after_its_search() {
    let (mut cluster, id, old) = without_worker(false);
    assert!(cluster.is_undeleted(old));
    cluster.record_survey(old, false, false);
    assert!(cluster.state.workload(id).is_none());
}

#[test]
fn a_removed_process_keeps_its_database_until_a_user_removes_it() {
    let (mut cluster, id, old) = without_worker(false);
    assert_eq!(cluster.findings(), [(old, false)]);
    cluster.record_survey(old, true, false);
    assert_eq!(cluster.findings(), [(old, true)]);
    let message = cluster.hold_message().unwrap();
    assert!(message.contains("prismctl workload rm"), "{message}");
    cluster.run(Command::Workload(WorkloadCommand::Delete {
        id,
        volumes: false,
    }));
    cluster.settle();
    assert!(cluster.state.workload(id).is_none());
}

#[test]
fn consent_covers_a_removed_process() {
    let (cluster, id, _) = without_worker(true);
    assert!(cluster.state.workload(id).is_none());
}
