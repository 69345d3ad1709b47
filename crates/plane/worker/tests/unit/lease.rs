//! Tests of the `lease` module.

use prism_runtime::BootMs;
use prism_types::LEASE_KILL;
use prism_worker::internals::Lease;

#[test]
fn it_runs_from_the_question_and_not_from_the_answer() {
    let mut lease = Lease::default();
    assert_eq!(lease.at(BootMs(0)), None, "nobody has answered yet");
    let until = lease.renewed(BootMs(1_000), BootMs(9_000));
    assert_eq!(until, BootMs(1_000 + LEASE_KILL.0));
    assert_eq!(lease.at(BootMs(until.0 - 1)), Some(until));
    assert_eq!(lease.at(until), None);
}

#[test]
fn a_late_answer_takes_nothing_away_and_a_false_one_gives_nothing() {
    let mut lease = Lease::default();
    let until = lease.renewed(BootMs(5_000), BootMs(5_010));
    assert_eq!(lease.renewed(BootMs(2_000), BootMs(5_020)), until);
    let most = BootMs(6_000 + LEASE_KILL.0);
    assert_eq!(lease.renewed(BootMs(u64::MAX), BootMs(6_000)), most);
}
