//! Tests that the CLI names the data that a command leaves behind.

use prism_e2e::Server;
use prism_e2e::cluster::{LOOPBACK, Worker, nodes, token};

const SPEC: &str = "workload: orders
command: [sleep, '600']
update: {min_healthy: 1ms}
volumes: [{name: ledger, at: /data, size: 1Mi, keep: true}]
";

#[test]
fn each_step_from_a_drain_to_an_empty_volume_names_the_data() {
    let server = Server::start_with(&[LOOPBACK]);
    let own = nodes(&server)[0]["name"].clone();
    let own = own.as_str().expect("a name");
    let (secret, address) = token(&server, &[]);
    let mut worker = Worker::new("w1");
    worker.join(&server, &address, &secret, &[]);
    let file = server.place.write("orders.yaml", SPEC);
    server.ctl(&["node", "cordon", own]).expect(0);
    server.ctl(&["workload", "apply", &file]).expect(0);
    server.ctl(&["node", "uncordon", own]).expect(0);
    let names_data = |args: &[&str], status| {
        let text = server.ctl(args).expect(status).stderr;
        assert!(
            text.contains("volume ledger") && text.contains("workload orders"),
            "{args:?}: {text}"
        );
    };
    names_data(&["node", "drain", "w1"], 0);
    names_data(&["node", "rm", "w1"], 0);
    names_data(&["workload", "apply", &file], 1);
    names_data(&["workload", "apply", &file, "--accept-data-loss"], 0);
}
