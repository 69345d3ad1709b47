//! Tests of the `backoff` module.

use prism_spec::Backoff;
use prism_state::internals::delay;
use prism_types::Millis;

const NO_JITTER: Backoff = Backoff {
    initial: Millis(1000),
    factor: 2.0,
    max: Millis(60_000),
    jitter: 0.0,
};

#[test]
fn doubles_up_to_the_cap() {
    let waits: Vec<u64> = (1..=8).map(|n| delay(&NO_JITTER, n, 1, 2, 3).0).collect();
    assert_eq!(waits, [1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000]);
}

#[test]
fn jitter_is_bounded_and_deterministic() {
    let b = Backoff {
        jitter: 0.2,
        ..NO_JITTER
    };
    let waits: Vec<u64> = (0..1000).map(|i| delay(&b, 1, 42, i, 1).0).collect();
    assert!(waits.iter().all(|w| (800..=1200).contains(w)));
    let mean = waits.iter().sum::<u64>() / 1000;
    assert!((980..=1020).contains(&mean), "{mean}");
    assert!(
        waits
            .iter()
            .collect::<std::collections::BTreeSet<_>>()
            .len()
            > 300
    );
    assert_eq!(delay(&b, 3, 7, 8, 9), delay(&b, 3, 7, 8, 9));
    assert_ne!(delay(&b, 3, 7, 8, 9), delay(&b, 3, 8, 8, 9));
}
