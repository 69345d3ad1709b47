//! Tests of the `quorum` module.

use prism_state::ServerRecord;
use prism_state::quorum::{QuorumChange, Replica, next_step, successor};

fn wanted(numbers: &[u64]) -> Vec<ServerRecord> {
    let record = |number: &u64| ServerRecord {
        id: prism_types::NodeId::new(1, u128::from(*number)),
        number: *number,
        address: format!("at-{number}"),
        gone: false,
    };
    numbers.iter().map(record).collect()
}

/// A letter each: `v` votes, `a` votes and is away, `l` learns and has caught up, `b` is behind, `s` learns and is silent.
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
fn servers_come_and_go_one_step_at_a_time() {
    for (want, are, step) in [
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
            next_step(&wanted(want), &replicas(are), 1),
            step,
            "{want:?} {are}"
        );
    }
}

#[test]
fn a_server_that_moved_is_followed() {
    let mut moved = wanted(&[1, 2]);
    moved[1].address = "elsewhere".into();
    assert_eq!(
        next_step(&moved, &replicas("vv"), 1),
        Some(QuorumChange::Readdress(2, "elsewhere".into()))
    );
}

#[test]
fn the_lead_goes_to_a_voter_with_room_or_stays() {
    assert_eq!(successor(&replicas("valvv"), 1, |n| n != 4), Some(5));
    assert_eq!(successor(&replicas("vvv"), 1, |_| false), None);
}
