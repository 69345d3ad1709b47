//! Tests of `autopilot`.

use std::time::Duration;

use prism_daemon::internals::{AutopilotView, ObservedServer, THERE, judge};
use prism_types::NodeId;
use proptest::prelude::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

fn here(n: u128) -> ObservedServer {
    ObservedServer {
        id: NodeId::new(1, n),
        me: n == 1,
        voter: true,
        silent: Duration::ZERO,
        gone: None,
        alive: true,
        has_files: false,
    }
}

fn gone(n: u128) -> ObservedServer {
    ObservedServer {
        silent: DAY * 2,
        gone: Some(DAY * 2),
        alive: false,
        ..here(n)
    }
}

fn sight(servers: Vec<ObservedServer>) -> AutopilotView {
    AutopilotView {
        servers,
        leads: DAY * 3,
        settled: true,
        limit: Some(DAY),
    }
}

fn goes(sight: &AutopilotView) -> Option<NodeId> {
    judge(sight).retire
}

#[test]
fn one_of_four_goes_and_one_of_three_stays_until_another_has_joined() {
    let four = sight(vec![here(1), here(2), here(3), gone(4)]);
    assert_eq!(goes(&four), Some(NodeId::new(1, 4)));
    let three = sight(vec![here(1), here(2), gone(3)]);
    let verdict = judge(&three);
    assert_eq!(verdict.retire, None);
    let why = &verdict.stays[&NodeId::new(1, 3)];
    assert!(why.contains("2 of 2") && why.contains("join"), "{why}");
    assert_eq!(goes(&sight(vec![here(1), gone(2)])), None);
}

#[test]
fn gossip_and_consensus_have_to_agree_for_the_whole_time_and_the_leader_has_to_have_seen_it() {
    let four = |change: fn(&mut AutopilotView)| {
        let mut sight = sight(vec![here(1), here(2), here(3), gone(4)]);
        change(&mut sight);
        judge(&sight)
    };
    for (change, word) in [
        (
            (|s: &mut AutopilotView| s.servers[3].gone = None) as fn(&mut AutopilotView),
            "gossip",
        ),
        (|s| s.servers[3].gone = Some(DAY / 2), "12 h"),
        (|s| s.servers[3].silent = DAY / 2, "12 h"),
        (|s| s.leads = Duration::from_secs(30), "30 s"),
        (|s| s.servers[3].has_files = true, "stopped sandbox"),
        (|s| s.settled = false, "membership change"),
        (|s| s.limit = None, "never"),
        (|s| s.servers[2].silent = THERE, "2 of 3"),
        (|s| s.servers[2].alive = false, "2 of 3"),
    ] {
        let verdict = four(change);
        assert_eq!(verdict.retire, None, "{word}");
        let why = &verdict.stays[&NodeId::new(1, 4)];
        assert!(why.contains(word), "{why}");
    }
}

#[test]
fn two_that_are_gone_go_one_after_the_other() {
    let mut seven: Vec<ObservedServer> = (1..=5).map(here).collect();
    seven.extend([gone(6), gone(7)]);
    let verdict = judge(&sight(seven.clone()));
    assert_eq!(verdict.retire, Some(NodeId::new(1, 6)));
    assert!(verdict.stays[&NodeId::new(1, 7)].contains("first"));
    seven.remove(5);
    assert_eq!(goes(&sight(seven)), Some(NodeId::new(1, 7)));
}

fn any_seen() -> impl Strategy<Value = (bool, u64, Option<u64>, bool)> {
    (
        any::<bool>(),
        0..200_000_u64,
        proptest::option::of(0..200_000_u64),
        any::<bool>(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    /// Whoever is taken out, those that stay are a majority of what was and, with one less, of what is.
    #[test]
    fn the_rest_never_loses_its_quorum(
        others in proptest::collection::vec(any_seen(), 0..8),
        leads in 0..200_000_u64,
        settled: bool,
        limit in proptest::option::of(1..100_000_u64),
    ) {
        let secs = Duration::from_secs;
        let mut servers = vec![here(1)];
        servers.extend((2_u128..).zip(others).map(|(n, (voter, silent, gone, alive))| ObservedServer {
            voter,
            silent: secs(silent),
            gone: gone.map(secs),
            alive,
            ..here(n)
        }));
        let sight = AutopilotView { servers, leads: secs(leads), settled, limit: limit.map(secs) };
        let verdict = judge(&sight);
        let Some(id) = verdict.retire else { return Ok(()) };
        let one = sight.servers.iter().find(|s| s.id == id).unwrap();
        prop_assert!(!one.me && settled);
        let limit = sight.limit.unwrap();
        prop_assert!(one.silent >= limit && one.gone.unwrap() >= limit && sight.leads >= limit);
        let up = |s: &&ObservedServer| s.voter && s.id != id && (s.me || (s.alive && s.silent < THERE));
        let up = sight.servers.iter().filter(up).count();
        let before = sight.servers.iter().filter(|s| s.voter).count();
        let after = before - usize::from(one.voter);
        prop_assert!(up > before / 2, "those that are there decide it");
        prop_assert!(up > after / 2, "and go on");
        if one.voter {
            prop_assert!(up - 1 > after / 2, "also when one more is lost");
            prop_assert!(after >= 3);
        }
    }
}
