//! Machines that are refused, never join or cannot run the work.

use prism_controllers::PoolReason;
use prism_state::{Command, CreateOutcome, MachinePhase, PoolCommand};
use prism_types::{Reason, TaskState};

use super::{apply, name, with_busy_machine, with_pool};
use crate::cluster::{TestCluster, node};

fn paused_by_refusals() -> TestCluster {
    let mut cluster = with_pool("max: 9");
    cluster.submit("pools: p");
    for _ in 0..3 {
        let machine = cluster.launch();
        cluster.answer(&machine, CreateOutcome::Refused("AuthFailure".into()));
        cluster.pass(11_000);
    }
    cluster
}

#[test]
fn repeated_refusals_pause_the_pool_with_the_providers_message() {
    let cluster = paused_by_refusals();
    let why = cluster.explanation();
    assert_eq!((why.reason, cluster.phases()), (PoolReason::Paused, vec![]));
    assert!(why.message.contains("AuthFailure"), "{}", why.message);
}

#[test]
fn resuming_or_changing_the_pool_requests_machines_again() {
    for command in [
        Command::Pool(PoolCommand::Resume(name("p"))),
        apply("p", "max: 8"),
    ] {
        let mut cluster = paused_by_refusals();
        cluster.run(command);
        cluster.pass(500);
        assert_eq!(cluster.phases(), [MachinePhase::Planned]);
    }
}

#[test]
fn machines_requested_together_count_as_one_failure() {
    let mut cluster = with_pool("max: 9");
    cluster.submit("pools: p\narray: 6");
    for machine in [(); 3].map(|()| cluster.launch()) {
        cluster.answer(&machine, CreateOutcome::Refused("no such image".into()));
    }
    assert_eq!(cluster.pool().failures, 1);
    assert_eq!(cluster.explanation().reason, PoolReason::BackingOff);
}

#[test]
fn a_provider_that_can_neither_create_nor_list_is_reported_without_a_pause() {
    let mut cluster = with_pool("max: 1");
    cluster.submit("pools: p");
    let machine = cluster.launch();
    cluster.answer(&machine, CreateOutcome::Unknown("bad token".into()));
    for _ in 0..3 {
        let (started, result) = (cluster.now, Err("bad token".into()));
        cluster.pool_command(PoolCommand::Listed {
            pool: name("p"),
            started,
            result,
        });
        cluster.pass(11_000);
    }
    assert_eq!(cluster.pool().pause, None);
    assert!(cluster.explanation().message.contains("bad token"));
}

#[test]
fn a_machine_that_never_joins_is_removed_and_its_token_revoked() {
    let mut cluster = with_pool("max: 1\njoin_timeout: 1m");
    cluster.submit("pools: p");
    let machine = cluster.start_machine();
    cluster.pass(60_000);
    assert_eq!(
        (cluster.phases(), cluster.pool().failures),
        (vec![MachinePhase::Removing], 1)
    );
    assert_eq!(cluster.state.join_tokens().count(), 0);
    assert_eq!(
        cluster.rejection(&cluster.join_command(&machine, 9)),
        Reason::Unauthenticated
    );
}

#[test]
fn a_join_token_admits_one_machine() {
    let (cluster, _, machine) = with_busy_machine("max: 1");
    assert_eq!(
        cluster.rejection(&cluster.join_command(&machine, 10)),
        Reason::Unauthenticated
    );
}

#[test]
fn a_machine_that_joins_but_cannot_run_the_work_is_a_failure() {
    let mut cluster = with_pool("max: 1\nidle_timeout: 10s");
    cluster.submit("pools: p");
    let machine = cluster.start_machine();
    cluster.join(&machine, 9, |node| node.facts.isolation = false);
    cluster.pass(11_000);
    let (_, why) = cluster.pool().last_failure.as_ref().unwrap();
    assert!(why.contains("cannot create sandboxes"), "{why}");
}

fn leave(cluster: &mut TestCluster) {
    cluster.pool_command(PoolCommand::Leaving {
        node: node(9),
        reason: "notice".into(),
    });
}

#[test]
fn a_spot_notice_costs_neither_the_task_nor_the_pool() {
    let (mut cluster, job, _) = with_busy_machine("max: 1");
    leave(&mut cluster);
    let cell = cluster.state.job(job).unwrap().cell(0).unwrap();
    assert_eq!(
        (cell.state, cell.failures, cell.losses),
        (TaskState::Queued, 0, 0)
    );
    assert_eq!(
        (cluster.phases(), cluster.pool().failures),
        (vec![MachinePhase::Removing], 0)
    );
    assert!(cluster.state.node(node(9)).is_none());
}

#[test]
fn a_task_that_outlasts_its_machine_counts_a_loss_but_no_retry() {
    let (mut cluster, job, _) = with_busy_machine("max: 1\nmax_lifetime: 1h");
    cluster.pass(3_599_000);
    leave(&mut cluster);
    let cell = cluster.state.job(job).unwrap().cell(0).unwrap();
    assert_eq!((cell.failures, cell.losses), (0, 1));
}
