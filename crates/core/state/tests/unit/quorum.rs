//! Tests of the `quorum` module.

use prism_state::ServerRecord;
use prism_state::quorum::{QuorumChange, Replica, next_step, successor};

fn server_records(numbers: &[u64]) -> Vec<ServerRecord> {
    let record = |number: &u64| ServerRecord {
        id: prism_types::NodeId::new(1, u128::from(*number)),
        number: *number,
        address: format!("at-{number}"),
        gone: false,
    };
    numbers.iter().map(record).collect()
}

/// Builds one replica per letter: `v` voter, `a` unreachable voter, `l` caught-up learner, `b`
/// lagging learner, `s` unreachable learner.
fn replicas(kinds: &str) -> Vec<Replica> {
    let replica = |(number, kind)| Replica {
        number,
        address: format!("at-{number}"),
        voter: matches!(kind, 'v' | 'a'),
        is_reachable: !matches!(kind, 'a' | 's'),
        is_caught_up: kind != 'b',
    };
    (1..).zip(kinds.chars()).map(replica).collect()
}

#[test]
fn membership_changes_one_step_at_a_time() {
    for (desired, actual, step) in [
        (&[1][..], "v", None),
        (&[1, 2], "v", Some(QuorumChange::Add(2, "at-2".into()))),
        (&[1, 2], "vb", None),
        (&[1, 2], "vs", None),
        (&[1, 2], "vl", Some(QuorumChange::Promote(2))),
        (&[2], "vv", Some(QuorumChange::Remove(1))),
        (&[2], "vs", None),
        (&[3], "vvv", Some(QuorumChange::Remove(2))),
        (&[1], "vva", Some(QuorumChange::Remove(3))),
        (&[1, 3], "vva", None),
    ] {
        assert_eq!(
            next_step(&server_records(desired), &replicas(actual), 1),
            step,
            "{desired:?} {actual}"
        );
    }
}

#[test]
fn a_moved_server_is_readdressed() {
    let mut moved = server_records(&[1, 2]);
    moved[1].address = "elsewhere".into();
    assert_eq!(
        next_step(&moved, &replicas("vv"), 1),
        Some(QuorumChange::Readdress(2, "elsewhere".into()))
    );
}

#[test]
fn leadership_transfers_only_to_an_eligible_voter() {
    assert_eq!(successor(&replicas("valvv"), 1, |n| n != 4), Some(5));
    assert_eq!(successor(&replicas("vvv"), 1, |_| false), None);
}
