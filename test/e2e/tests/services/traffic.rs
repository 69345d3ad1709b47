//! Tests traffic during updates, restarts and scaling.

use prism_test_kit::{long, needs};

use super::{AS_ROOT, AS_USER, THREE_NODES, run_as};

const UPDATES: &str = "start_server; start_client; twenty_updates 'ports: 8000'";

#[test]
fn twenty_rolling_updates_under_load_fail_no_request() {
    run_as(AS_ROOT, UPDATES);
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_accounts_rolling_updates_fail_no_request() {
    run_as(AS_USER, UPDATES);
}

#[test]
#[long]
#[needs(iptables)]
fn rolling_updates_across_nodes_fail_no_request() {
    let lines = "start_client 'constraints: {node.name: w1}'
twenty_updates 'spread: node, constraints: {node.name: [w1, w2]}'";
    run_as(AS_ROOT, &[THREE_NODES, lines].concat());
}

#[test]
#[needs(iptables)]
fn tcp_and_udp_reach_a_node_behind_nat() {
    let lines = r#"start_client 'constraints: {node.name: w1}'
web v1 "publish: ['8080:8000', '8080:8000/udp'], constraints: {node.name: w2}"
soon client_gets web:8000 v1; same "$(in_client python3 client.py udp web 8000)" v1
same "$(fetch 127.0.0.1:8080)" v1; same "$(python3 client.py udp 127.0.0.1 8080)" v1"#;
    run_as(AS_ROOT, &[THREE_NODES, lines].concat());
}

#[test]
fn connections_survive_a_restart_and_a_crash_of_prismd() {
    run_as(
        AS_ROOT,
        r#"start_server; web v1 "$exposed"
workload client 'command: python3 client.py pinned web:8000 > answers; echo $? > code; exec sleep 900'
start_load pinned 127.0.0.1:8080; start_load keep-alive 127.0.0.1:8880; soon in_client test -s answers
for stop in halt crash; do
    $stop s1; same "$(fetch 127.0.0.1:8080)" v1; serve s1; soon client_gets web:8000 v1
done
stop_load; same "$(grep -c . answers-0)" 1
soon in_client test -s code; same "$(in_client cat code)" 0; same "$(in_client grep -c . answers)" 1"#,
    );
}

#[test]
fn a_workload_waits_for_its_dependency_after_a_reboot() {
    run_as(
        AS_ROOT,
        r#"start_server; mkdir -m 777 order
startup='sleep 2; echo web >> /order/log' web v1 "ports: 8000, volumes: ['order:/order']"
workload client "command: 'echo client >> /order/log; exec sleep 900', volumes: ['order:/order'],
    depends_on: [{workload: web, condition: healthy}]"
power_off s1; serve s1
soon says '^4$' grep -c . order/log; same "$(xargs < order/log)" 'web client web client'
soon client_gets web:8000 v1"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn a_session_wakes_a_workload_and_keeps_it_awake() {
    run_as(
        AS_ROOT,
        r#"start_server; web v1 "$exposed, scale: {min: 0, max: 1, idle: 1s, cooldown: 1s}"
soon has asleep true; soon has ready 0
prismctl exec web -- sleep 10; soon has asleep true"#,
    );
}

#[test]
fn the_first_request_wakes_a_workload_that_scaled_to_zero() {
    run_as(
        AS_ROOT,
        r#"start_server; start_client; web v1 "$exposed, scale: {min: 0, max: 1, idle: 1s, cooldown: 1s}"
sleeps() { soon has asleep true; soon has ready 0; }
sleeps; same "$(fetch 127.0.0.1:8080)" v1
sleeps; same "$(fetch -H 'Host: web.test' 127.0.0.1:8880)" v1
sleeps; client_gets web:8000 v1"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn replicas_follow_open_requests() {
    run_as(
        AS_ROOT,
        r#"start_server; start_client; web v1 "$exposed, scale: {min: 1, max: 2, requests: 1, cooldown: 1s}"
for _ in 1 2 3; do start_load keep-alive 127.0.0.1:8880; done
soon has ready 2; stop_load; soon has replicas 1"#,
    );
}
