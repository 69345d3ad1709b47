//! Tests changing and measuring a running sandbox.

use super::with_box;

#[test]
fn new_network_rules_apply_to_new_and_open_connections() {
    with_box(
        r#"
python3 -uc '
import socket
server, peers = socket.create_server(("127.0.0.1", 0)), []; print(server.getsockname()[1])
while True: peers.append(server.accept())' > port &
soon test -s port; rule=host.prism.internal:$(cat port); connect="exec 3<> /dev/tcp/${rule/://}"
fails 'without a network' sb update box --network $rule
sb stop box; sb update box --network $rule; sb start box
inside "$connect; echo open; while echo >&3; do sleep 0.02; done" > out & soon grep open out
sb update box --network none; ends 1 inside "$connect"; wait $! || true
sb update box --network $rule; inside "$connect"
"#,
    );
}

#[test]
fn usage_counts_files_and_processes_without_ending_a_pause() {
    with_box(
        r#"
inside 'head -c 20M /dev/zero > f; while :; do :; done &'; sb pause box; sb usage box > usage
grep -E 'cpu +0m' usage; grep -E 'disk +20' usage; grep -E 'processes +1' usage
# With cgroup v1, the test's cleanup could not kill frozen processes.
sb resume box
"#,
    );
}
