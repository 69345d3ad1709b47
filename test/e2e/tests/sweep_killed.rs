//! Tests that a sweep killed at any time resumes on restart and records every beam exactly once.

use std::time::Duration;

use prism_e2e::{Running, TestEnv, until};
use prism_test_kit::every_test;
use serde_json::Value;

every_test!(long, also_as_user);

const SWEEP_TIMEOUT: Duration = Duration::from_secs(400);

/// Generates kill delays with xorshift64, so that they are the same in every run.
fn kill_delays(mut seed: u64) -> impl Iterator<Item = Duration> {
    std::iter::repeat_with(move || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        Duration::from_millis(300 + seed % 2_200)
    })
}

/// Starts the same sweep three times, calling `kill` after a delay each time, and then lets it finish.
fn run_with_three_kills(seed: u64, kill: impl Fn(&TestEnv, &mut Running)) {
    let place = TestEnv::new();
    let file = TestEnv::repo("examples/digits/sweep.yaml");
    let start = || place.start("prismctl", &["run", &file, "-o", "json"]);
    for delay in kill_delays(seed).take(3) {
        let mut running = start();
        until("the sweep to say that it runs", || {
            (running.has_exited() || !running.stderr().is_empty()).then_some(())
        });
        assert!(
            !running.has_exited(),
            "too quick to be killed:\n{}",
            running.stderr()
        );
        // The delay is a test input. The checks must hold for any value.
        std::thread::sleep(delay);
        kill(&place, &mut running);
    }
    let sweep: Value = start().wait(SWEEP_TIMEOUT).expect(0).json();
    let beams = sweep["completed"].as_array().expect("completed is a list");
    let indices: Vec<u64> = beams.iter().filter_map(|b| b["index"].as_u64()).collect();
    assert_eq!(indices, (0..24).collect::<Vec<_>>(), "every beam once");
    assert_eq!(sweep["pending"], Value::Array(Vec::new()));
    assert_eq!(sweep["status"], "COMPLETED");
    assert!(
        sweep["best"]["result"]["accuracy"]
            .as_f64()
            .is_some_and(|a| a >= 0.93)
    );
    let listed = sweep["counts"]["completed"].as_u64();
    assert_eq!(listed, Some(24), "{}", sweep["counts"]);
    place.assert_no_panic();
}

#[test]
fn a_sweep_whose_process_group_is_killed_three_times_records_every_beam_once() {
    run_with_three_kills(0x5eed_0001, |_, running| running.kill_group());
}

#[test]
fn a_sweep_killed_three_times_with_its_supervisor_records_every_beam_once() {
    run_with_three_kills(0x5eed_0002, |place, running| {
        running.kill_group();
        place.kill_all();
    });
}
