//! Providers that are busy or whose responses are lost.

use prism_controllers::PoolReason;
use prism_state::CreateOutcome;
use prism_state::MachinePhase::{Planned, Starting};
use prism_types::Millis;

use super::with_pool;

fn later(delay: u64) -> CreateOutcome {
    CreateOutcome::Later("no capacity".into(), Millis(delay))
}

#[test]
fn a_busy_provider_is_retried_with_growing_delays() {
    let mut cluster = with_pool("max: 1");
    cluster.submit("pools: p");
    for seconds in [2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
        let machine = cluster.launch();
        cluster.answer(&machine, later(0));
        cluster.pass(seconds * 1_000 - 1_000);
        let why = cluster.explanation();
        assert_eq!(why.reason, PoolReason::BackingOff);
        assert!(why.message.contains("no capacity"), "{}", why.message);
        cluster.pass(1_000);
        assert_eq!(cluster.phases(), [Planned]);
    }
}

#[test]
fn the_longest_delay_of_concurrent_requests_applies() {
    let mut cluster = with_pool("max: 9");
    cluster.submit("pools: p\narray: 6");
    for (machine, delay) in [0, 90_000, 0].map(|delay| (cluster.launch(), delay)) {
        cluster.answer(&machine, later(delay));
    }
    cluster.pass(88_000);
    assert!(cluster.phases().is_empty());
    cluster.pass(2_000);
    assert_eq!(cluster.phases(), [Planned]);
}

#[test]
fn one_accepted_request_restores_the_full_rate() {
    let mut cluster = with_pool("max: 9");
    cluster.submit("pools: p\narray: 6");
    let machine = cluster.launch();
    cluster.answer(&machine, later(0));
    cluster.pass(3_000);
    cluster.start_machine();
    assert_eq!(cluster.phases(), [Starting, Planned, Planned]);
    assert_eq!(cluster.pool().backoff(), None);
}

#[test]
fn lost_requests_never_pause_the_pool() {
    // Either the timeout or the listing ends the wait for the machine.
    for join_timeout in ["1m", "1h"] {
        let mut cluster = with_pool(&format!("max: 9\njoin_timeout: {join_timeout}"));
        cluster.submit("pools: p");
        for _ in 0..4 {
            let machine = cluster.launch();
            cluster.answer(&machine, CreateOutcome::Unknown("timed out".into()));
            cluster.pass(130_000);
            cluster.list(&[]);
            cluster.pass(20_000);
        }
        assert_eq!(cluster.pool().pause, None);
    }
}

#[test]
fn a_temporary_error_is_a_condition_while_the_pool_retries() {
    let mut cluster = with_pool("max: 1");
    cluster.submit("pools: p");
    let machine = cluster.launch();
    cluster.answer(&machine, later(0));
    let found = cluster.state.derive_conditions(cluster.now);
    assert!(found[0].message.contains("no capacity"), "{found:?}");
    let tomorrow = cluster.now.after(Millis::DAY);
    assert!(cluster.state.derive_conditions(tomorrow).is_empty());
}
