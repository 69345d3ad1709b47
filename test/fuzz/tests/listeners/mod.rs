//! Sends mutated, truncated, slow and oversized input to every server listener, from members and non-members. The server must
//! reject it, stay up, use bounded memory, and count and log each rejection with its reason.

mod api;
mod gossip;
mod members;
mod net;
mod site;

use std::time::{Duration, Instant};

use prism_test_kit::{every_test, long};

use net::Tally;
use site::TestServers;

every_test!(group(e2e));

/// Maximum growth of the server's resident memory, in bytes.
const GROWTH_BYTES_MAX: u64 = 64 << 20;
/// Slightly longer than the server's timeout for idle connections.
const IDLE_WAIT: Duration = Duration::from_secs(11);

#[test]
#[long]
fn listeners_reject_fuzzed_input_and_stay_healthy() {
    let servers = TestServers::start();
    let started = Instant::now();
    let runtime = net::runtime();
    let mut tally = Tally::default();
    // Keep idle connections open while the other cases run.
    let idle = runtime.block_on(net::open_idle(&[servers.members, servers.api, servers.tls]));
    let before = servers.memory();
    let counts = servers.rejection_counts();
    for round in 0..2 {
        tally += runtime.block_on(api::plaintext(&servers, round));
        tally += runtime.block_on(api::tls(&servers, round));
        tally += runtime.block_on(members::as_unauthenticated(&servers, round));
        tally += runtime.block_on(members::as_foreign_server(&servers));
        tally += runtime.block_on(members::as_worker(&servers, round));
        tally += gossip::datagrams(&servers, round);
    }
    tally += runtime.block_on(members::as_server(&servers));
    std::thread::sleep(IDLE_WAIT.saturating_sub(started.elapsed()));
    drop(idle);
    assert!(tally.failures.is_empty(), "{}", tally.failures.join("\n"));
    assert!(tally.cases >= 3_000, "only {} cases", tally.cases);
    let after = servers.memory();
    let growth = after.saturating_sub(before);
    println!(
        "{} cases in {:?}; memory before {} KiB, after {} KiB",
        tally.cases,
        started.elapsed(),
        before >> 10,
        after >> 10
    );
    assert!(growth < GROWTH_BYTES_MAX, "{before} bytes, then {after}");
    servers.assert_counted(&counts);
    servers.assert_logged();
    servers.assert_healthy();
}
