//! How long a sandbox counts as idle.

use std::time::{Duration, Instant};

use prism_gateway::internals::IdleClock;

/// Polls once a second, and returns the idle seconds after each poll. A reading is CPU time in milliseconds.
fn idle_seconds(readings: &[Option<u64>]) -> Vec<u64> {
    let (mut clock, start) = (IdleClock::default(), Instant::now());
    let polls = (0..).zip(readings).map(|(second, cpu)| {
        let now = start + Duration::from_secs(second);
        clock.observe(cpu.map(Duration::from_millis), now).as_secs()
    });
    polls.collect()
}

#[test]
fn the_idle_time_starts_at_the_first_poll_after_a_command_or_connection() {
    let readings = [Some(0), Some(0), None, None, Some(0), Some(0)];
    assert_eq!(idle_seconds(&readings), [0, 1, 0, 0, 0, 1]);
}

#[test]
fn a_background_process_counts_as_use_only_while_it_computes() {
    let readings = [0, 500, 1_000, 1_005, 1_010].map(Some);
    assert_eq!(idle_seconds(&readings), [0, 0, 0, 1, 2]);
}
