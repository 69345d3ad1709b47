//! Tests a borrowed worker's capacity and its failures to join.

use prism_e2e::cluster::{self, Worker};
use prism_e2e::until;
use prism_test_kit::assert_contains;

use super::{Cluster, exit_of, launch, launch_by};

#[test]
fn it_offers_only_its_slurm_allocation() {
    let mut cluster = Cluster::new("5m");
    cluster.submit(1, "true");
    let [name, address, token] = cluster.next_request();
    let mut worker = Worker::new(&name);
    let mut command = worker.place.command("prismd");
    command.envs([
        ("SLURM_JOB_ID", "1"),
        ("SLURM_CPUS_ON_NODE", "1"),
        ("SLURM_MEM_PER_CPU", "1000"),
    ]);
    launch_by(&mut worker, command, (&address, &token), &[]);
    let node = until("the node", || cluster::node(&cluster.server, &name));
    assert_eq!(node["capacity"]["cpu"], "1", "{node}");
    assert_eq!(node["capacity"]["memory"], "900Mi", "{node}");
}

#[test]
fn it_shuts_down_if_it_can_never_join() {
    let mut server = cluster::bootstrap_server("home", &["--serf=127.0.0.1:0"]);
    let (token, address) = cluster::token(&server, &[]);
    server.kill();
    let worker = launch("late", &address, &token, &["--disconnect-timeout=1s"]);
    assert!(exit_of(worker, 1).stderr.contains(&address));
}

#[test]
fn the_flag_must_match_the_token() {
    let mut cluster = Cluster::new("5m");
    let (token, address) = cluster::token(&cluster.server, &[]);
    let output = exit_of(launch("stray", &address, &token, &[]), 1);
    assert_contains!(output.stderr, "without --borrowed");

    cluster.submit(1, "true");
    let [name, address, token] = cluster.next_request();
    let mut ordinary = Worker::new(&name);
    ordinary.launch(&address, Some(&token), &[]);
    until("the refusal", || {
        ordinary
            .running()
            .stderr()
            .contains("with --borrowed")
            .then_some(())
    });
    assert_eq!(cluster::nodes(&cluster.server).len(), 1);
}
