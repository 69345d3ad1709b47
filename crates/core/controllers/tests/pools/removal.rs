//! Shrinking a pool without leaking a machine or stopping work.

use prism_controllers::PoolReason;
use prism_spec::parse_pool_file;
use prism_state::MachinePhase::{Draining, Planned, Ready, Removing, Requested, Starting};
use prism_state::{
    AccessCommand, ClusterCommand, Command, CreateOutcome, JobCommand, PoolCommand, State,
    TaskResult,
};
use prism_types::{ExitStatus, Reason, RunReport, StopCause, TaskRef};

use super::{apply, name, with_busy_machine, with_pool};
use crate::cluster::node;

#[test]
fn only_an_idle_machine_is_removed() {
    let (mut cluster, job, _) = with_busy_machine("max: 1\nidle_timeout: 10s");
    cluster.pass(60_000);
    cluster.stop_job(job);
    cluster.pass(9_000);
    assert_eq!(cluster.phases(), [Ready]);
    cluster.pass(2_000);
    assert_eq!(cluster.phases(), [Removing]);
    assert_eq!(
        (
            cluster.state.nodes().count(),
            cluster.state.members().count()
        ),
        (0, 0)
    );
}

#[test]
fn a_machine_counts_until_a_listing_confirms_its_removal() {
    let (mut cluster, job, machine) = with_busy_machine("max: 1\nidle_timeout: 10s");
    cluster.stop_job(job);
    cluster.pass(11_000);
    cluster.submit("pools: p");
    cluster.answer_removal(&machine, Err("denied".into()));
    assert!(cluster.explanation().message.contains("denied"));
    cluster.answer_removal(&machine, Ok(()));
    cluster.list(&[&machine]);
    assert_eq!(cluster.explanation().reason, PoolReason::AtMaximum);
    cluster.list(&[]);
    assert_eq!(cluster.phases(), [Planned]);
}

#[test]
fn a_machine_whose_answer_was_lost_is_found_by_a_late_listing() {
    let mut cluster = with_pool("max: 1");
    cluster.submit("pools: p");
    let machine = cluster.launch();
    cluster.answer(&machine, CreateOutcome::Unknown("timed out".into()));
    cluster.pass(60_000);
    cluster.list(&[]);
    assert_eq!(cluster.phases(), [Requested]);
    cluster.list(&[&machine]);
    assert_eq!(cluster.phases(), [Starting]);
}

#[test]
fn a_tagged_machine_without_a_record_is_removed() {
    let mut cluster = with_pool("max: 1");
    cluster.list(&[&name("stray")]);
    assert_eq!(cluster.phases(), [Removing]);
}

#[test]
fn a_healthy_node_outweighs_a_listing_that_lacks_it() {
    let (mut cluster, _, _) = with_busy_machine("max: 1");
    cluster.pass(60_000);
    cluster.list(&[]);
    assert_eq!(cluster.phases(), [Ready]);
}

#[test]
fn a_queued_machine_is_cancelled_once_its_work_is_gone() {
    let mut cluster = with_pool("max: 1\nidle_timeout: 10s");
    let id = cluster.submit("pools: p");
    cluster.start_machine();
    cluster.run(Command::Job(JobCommand::Cancel { id }));
    cluster.pass(10_000);
    assert_eq!(
        (cluster.phases(), cluster.pool().failures),
        (vec![Removing], 0)
    );
}

#[test]
fn a_draining_machine_does_not_block_growth() {
    let (mut cluster, _, _) = with_busy_machine("max: 1");
    cluster.run(apply("p", "max: 0"));
    cluster.pass(500);
    cluster.run(apply("p", "max: 2"));
    cluster.submit("pools: p");
    assert_eq!(cluster.phases(), [Draining, Planned]);
}

#[test]
fn a_deleted_pool_stays_until_its_machines_are_gone() {
    let (mut cluster, job, machine) = with_busy_machine("max: 1");
    cluster.pool_command(PoolCommand::Delete {
        pool: name("p"),
        force: false,
    });
    assert!(cluster.state.node(node(9)).unwrap().record().cordoned);
    cluster.stop_job(job);
    cluster.pass(10_000);
    cluster.answer_removal(&machine, Ok(()));
    assert_eq!(cluster.phases(), [Removing]);
    cluster.list(&[]);
    assert_eq!(cluster.state.pools().len(), 0);
}

#[test]
fn a_forced_deletion_reschedules_the_tasks_of_its_machines() {
    let (mut cluster, job, _) = with_busy_machine("max: 1");
    cluster.pool_command(PoolCommand::Delete {
        pool: name("p"),
        force: true,
    });
    assert_eq!(cluster.state.job(job).unwrap().counts().placed(), 0);
    assert_eq!(
        (
            cluster.state.nodes().count(),
            cluster.state.members().count()
        ),
        (0, 0)
    );
    cluster.state.check_invariants().unwrap();
}

#[test]
fn a_pool_with_machines_keeps_its_provider() {
    let (cluster, _, _) = with_busy_machine("max: 1");
    let text =
        "{pool: p, provider: command, command: {run: x}, machine: {cpu: 1, memory: 1Gi}, max: 1}";
    let spec = parse_pool_file("p.yaml", text.as_bytes()).unwrap();
    assert_eq!(
        cluster.rejection(&Command::Pool(PoolCommand::Apply(spec.into()))),
        Reason::Conflict
    );
}

#[test]
fn a_new_leader_loads_pools_machines_and_their_nodes() {
    let (cluster, _, machine) = with_busy_machine("max: 1");
    let loaded = State::load(cluster.state.entries()).unwrap();
    assert_eq!(loaded.pool(&name("p")), Some(cluster.pool()));
    assert_eq!(
        loaded.machine_of(node(9)),
        cluster.state.machine(&name("p"), &machine)
    );
    assert_eq!(loaded.node(node(9)).unwrap().record().pool, Some(name("p")));
}

#[test]
fn a_clock_jump_ends_no_machine() {
    let (mut cluster, _, _) = with_busy_machine("max: 1\nmax_lifetime: 1h");
    cluster.now = cluster.now.stepped(7_200_000);
    cluster.run(Command::Cluster(ClusterCommand::StepClock {
        by: 7_200_000,
    }));
    cluster.pass(1_000);
    assert_eq!(cluster.phases(), [Ready]);
}

#[test]
fn the_namespace_with_a_pools_secrets_cannot_be_removed() {
    let mut cluster = with_pool("max: 1");
    let (quota, namespace) = (Default::default(), name("ops"));
    cluster.run(Command::Access(AccessCommand::PutNamespace {
        name: namespace.clone(),
        quota,
        new: None,
        require_microvm: None,
    }));
    let text = "{pool: q, provider: command, command: {run: x, secrets: {A: key}}, secret_namespace: ops, machine: {cpu: 1, memory: 1Gi}, max: 1}";
    let spec = parse_pool_file("q.yaml", text.as_bytes()).unwrap();
    cluster.pool_command(PoolCommand::Apply(spec.into()));
    assert_eq!(
        cluster.rejection(&Command::Access(AccessCommand::RemoveNamespace {
            name: namespace
        })),
        Reason::WrongState
    );
}

#[test]
fn an_idle_machine_with_old_labels_makes_way_for_waiting_work() {
    let (mut cluster, job, _) = with_busy_machine("max: 1");
    cluster.stop_job(job);
    cluster.run(apply("p", "max: 1\nlabels: {site: new}"));
    cluster.pass(1_000);
    assert_eq!(cluster.phases(), [Ready]);
    cluster.submit("pools: p\nconstraints: {site: new}");
    assert_eq!(cluster.phases(), [Removing]);
}

#[test]
fn an_idle_machine_that_leaves_soon_makes_way_for_a_long_task() {
    let (mut cluster, job, _) = with_busy_machine("max: 1\nmax_lifetime: 1h");
    cluster.pass(40 * 60_000);
    cluster.stop_job(job);
    cluster.submit("pools: p\ntimeout: 30m");
    assert_eq!(cluster.phases(), [Removing]);
}

#[test]
fn an_idle_machine_makes_way_for_a_second_run() {
    let mut cluster = with_pool("max: 1");
    let job = cluster.submit("pools: p\nverify: 2");
    let machine = cluster.start_machine();
    cluster.join(&machine, 9, |_| {});
    cluster.place(job, 9);
    let result = TaskResult {
        task: TaskRef {
            job,
            index: 0,
            attempt: 1,
        },
        report: RunReport {
            exit: ExitStatus::Code(0),
            cause: StopCause::None,
            ..RunReport::not_started(cluster.now, "")
        },
        result: None,
        stderr_tail: "".into(),
        error_summary: String::new(),
        output: None,
        digests: Some(Default::default()),
    };
    cluster.run(Command::Job(JobCommand::Finished {
        node: node(9),
        results: vec![result],
    }));
    cluster.pass(1_000);
    assert_eq!(cluster.phases(), [Removing]);
}
