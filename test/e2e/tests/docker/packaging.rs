//! Tests that Prism's own image drives the engine that it runs on.

use prism_e2e::TestEnv;
use prism_test_kit::every_test;

use super::{bash_beside, engine_with_registry};

every_test!(long, needs(curl));

fn run_image(options: &str) {
    let lines = format!("options=({options})\n{}", include_str!("packaging.sh"));
    bash_beside(&engine_with_registry(), &TestEnv::new(), &lines);
}

#[test]
fn the_image_runs_workloads_through_the_hosts_socket() {
    run_image("-v prism:/var/lib/prism");
}

/// Imitates the pod of `packaging/kubernetes-docker.yaml`: the node's network, and data at its node path.
#[test]
fn the_image_runs_workloads_with_the_settings_of_the_daemon_set() {
    run_image(
        "--network host -e KUBERNETES_SERVICE_HOST=127.0.0.1 -v $PWD/pod:$PWD/pod -e PRISM_DATA_DIR=$PWD/pod/data",
    );
}
