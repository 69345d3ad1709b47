//! Tests pausing sandboxes, by request and by policy.

use prism_test_kit::long;

use super::with_box;

#[test]
#[long]
fn a_time_limit_stops_during_a_pause() {
    with_box(
        r#"
sb exec box --time-limit 4s -- sh -c 'echo ready; exec sleep 600' > out 2> said & soon grep ready out
sb pause box; fails 'is paused' inside true; sleep 4; sb resume box
sb execs box | grep -i running; ends 124 wait $!; grep 'time limit' said
"#,
    );
}

#[test]
fn input_that_is_sent_during_a_pause_arrives_after_it() {
    with_box(
        r#"
mkfifo lines; sb exec -i box -- cat < lines > out & client=$!
exec 7> lines; echo before >&7; soon grep before out
sb pause box; echo during >&7; exec 7>&-; sleep 0.5; sb resume box
soon grep during out; wait $client
"#,
    );
}

#[test]
fn a_sandbox_pauses_on_timeout_and_wakes_with_its_processes() {
    with_box(
        r#"
sb rm box; sb create --name box --lifetime 1h --pause-on-timeout --wake
is_paused() { sb get box | grep PAUSED; }
inside 'sleep 600 & echo $! > pid'; sb extend box 1ms; soon is_paused
inside 'kill -0 $(cat pid)'; ends 1 is_paused
"#,
    );
}
