//! Tests pausing and resuming microVM sandboxes.

use prism_test_kit::long;

use super::{microvm_script, start_server, with_busybox};

#[test]
fn a_pause_freezes_processes_until_the_resume() {
    with_busybox(
        r#"mkdir data; create_box --volume data:/data
guest box 'while sleep 0.3; do echo >> /data/ticks; done &'; soon test -s data/ticks
sb pause box; box_has paused true; box_has status RUNNING; says PAUSED sb ls
fails paused guest box true; fails paused sb cp box:/etc/hosts .
cp data/ticks before; sleep 3; cmp before data/ticks
sb resume box; clock_is_right box; box_has paused false; soon ends 1 cmp before data/ticks"#,
    );
}

#[test]
#[long]
fn a_pause_survives_a_daemon_crash() {
    let mut server = start_server(&[]);
    server.bash(&microvm_script(
        "load_busybox; create_box; guest box 'sleep 600 &'; sb pause box",
    ));
    server.kill();
    server.restart();
    server.bash(&microvm_script(
        "box_has paused true; fails paused guest box true; sb resume box; guest box 'pidof sleep'",
    ));
}

#[test]
#[long]
fn a_paused_sandbox_can_be_forked_and_stopped() {
    with_busybox(
        r#"create_box; guest box 'echo kept > f'; sb pause box
for _ in 1 2; do guest "$(sb fork box)" 'grep kept f'; box_has paused true; done
sb stop box; sb start box; box_has paused false; guest box 'grep kept f'"#,
    );
}
