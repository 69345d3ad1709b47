//! How many machines waiting work gets.

use prism_controllers::{PoolReason, explain_pools_for_job};
use prism_state::{
    AccessCommand, Command, MachinePhase, PoolCommand, Quota, infeasible_reason, instance_mismatch,
};

use super::{apply, name, with_busy_machine, with_pool};
use crate::cluster::{node, spec};

fn machines_for(pool: &str, job: &str) -> usize {
    let mut cluster = with_pool(pool);
    cluster.submit(job);
    cluster.phases().len()
}

#[test]
fn waiting_tasks_are_packed_onto_machines() {
    assert_eq!(machines_for("max: 9", "pools: p\narray: 5"), 3);
}

#[test]
fn the_maximum_and_the_concurrency_limit_the_machines() {
    assert_eq!(machines_for("max: 2", "pools: p\narray: 50"), 2);
    assert_eq!(
        machines_for("max: 9", "pools: p\narray: 50\nconcurrency: 2"),
        1
    );
}

#[test]
fn a_namespace_quota_limits_the_machines() {
    let mut cluster = with_pool("max: 9");
    let quota = Quota {
        instances: Some(4),
        ..Quota::default()
    };
    cluster.run(Command::Access(AccessCommand::PutNamespace {
        name: name("default"),
        quota,
        new: None,
        require_microvm: None,
    }));
    cluster.submit("pools: p\narray: 50");
    assert_eq!(cluster.phases().len(), 2);
}

#[test]
fn free_capacity_at_home_is_used_first() {
    let mut cluster = with_pool("max: 9");
    cluster.register(0, 4);
    cluster.submit("pools: p\narray: 6");
    assert_eq!(cluster.phases().len(), 1);
}

#[test]
fn machines_on_their_way_are_counted() {
    let mut cluster = with_pool("max: 9");
    cluster.submit("pools: p");
    cluster.start_machine();
    cluster.submit("pools: p");
    assert_eq!(cluster.phases(), [MachinePhase::Starting]);
}

#[test]
fn work_that_a_machine_could_not_run_gets_none() {
    let pool = "max: 9\nmax_lifetime: 1h\nlabels: {site: a}";
    for (job, cause) in [
        ("", "`pools`"),
        ("pools: p\nresources: {cpu: 3}", "3 cpu"),
        ("pools: p\nresources: {gpu: 1}", "1 gpu"),
        ("pools: p\ntimeout: 2h", "timeout"),
        // Slurm signals the worker before the time limit.
        ("pools: p\ntimeout: 59m", "timeout"),
        ("pools: p\nconstraints: {site: b}", "site=b"),
    ] {
        let mut cluster = with_pool(pool);
        let id = cluster.submit(job);
        assert_eq!(cluster.phases(), [], "{job}");
        let job = cluster.state.job(id).unwrap();
        let (_, why) = explain_pools_for_job(&cluster.state, job, cluster.now).remove(0);
        assert_eq!(why.reason, PoolReason::Unsuitable);
        assert!(why.message.contains(cause), "{}", why.message);
    }
}

#[test]
fn a_pool_serves_only_its_namespaces() {
    assert_eq!(machines_for("max: 9\nnamespaces: [lab]", "pools: p"), 0);
}

#[test]
fn a_job_fills_its_first_pool_before_the_next() {
    let mut cluster = with_pool("max: 9");
    cluster.run(apply("q", "max: 2"));
    cluster.submit("pools: [q, p]\narray: 6");
    let counts = ["q", "p"].map(|pool| cluster.state.machine_count(&name(pool)));
    assert_eq!(counts, [2, 1]);
}

#[test]
fn a_paused_pool_leaves_the_work_to_the_next() {
    let mut cluster = with_pool("max: 9");
    cluster.run(apply("q", "max: 9"));
    cluster.pool_command(PoolCommand::Pause(name("q")));
    cluster.submit("pools: [q, p]");
    let counts = ["q", "p"].map(|pool| cluster.state.machine_count(&name(pool)));
    assert_eq!(counts, [0, 1]);
}

#[test]
fn a_machine_near_the_end_of_its_life_is_no_capacity_for_a_long_task() {
    let (mut cluster, _, _) = with_busy_machine("max: 9\nmax_lifetime: 1h");
    cluster.pass(40 * 60_000);
    cluster.submit("pools: p\ntimeout: 30m");
    assert_eq!(
        cluster.phases(),
        [MachinePhase::Ready, MachinePhase::Planned]
    );
}

#[test]
fn a_borrowed_node_runs_only_jobs_that_opted_in() {
    let (cluster, job, _) = with_busy_machine("max: 1");
    let record = cluster.state.node(node(9)).unwrap().record();
    let mut job = (**cluster.state.job(job).unwrap().spec()).clone();
    assert_eq!(infeasible_reason(record, &job), None);
    job.attached.0.offload.pools.0.clear();
    assert!(infeasible_reason(record, &job).is_some());
    assert!(instance_mismatch(record, &spec("ok", 1).instance).is_some());
}

#[test]
fn secrets_reach_a_borrowed_node_only_when_exported() {
    let (cluster, job, _) = with_busy_machine("max: 1");
    let record = cluster.state.node(node(9)).unwrap().record();
    let mut job = (**cluster.state.job(job).unwrap().spec()).clone();
    job.attached.0.secrets.push(Default::default());
    assert!(infeasible_reason(record, &job).is_some());
    job.attached.0.offload.export_secrets = true;
    assert_eq!(infeasible_reason(record, &job), None);
}

#[test]
fn work_beyond_its_allowance_starts_no_machine() {
    let mut cluster = with_pool("max: 9");
    cluster.run(crate::allowances::cpu_hours(0.0));
    cluster.submit("pools: p\narray: 50");
    assert_eq!(cluster.phases().len(), 0);
}
