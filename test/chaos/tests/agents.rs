//! Plants broken guarantees in an agent's effects, and expects the checker to report them.

use prism_chaos::agents::{AgentViolation, EffectLog, Totals};

const TOTALS: Totals = [2, 3];

/// Two turns with the receipts 1 and 2. Both steps of the first were interrupted once.
fn two_turns() -> EffectLog {
    let mut log = EffectLog::default();
    log.act(0, 0);
    let receipt = log.act(0, 0);
    log.confirm(0, receipt);
    log.confirm(0, receipt);
    let receipt = log.act(1, 1);
    log.confirm(1, receipt);
    log
}

#[test]
fn interrupted_steps_may_repeat_but_completed_ones_may_not() {
    let mut log = two_turns();
    assert_eq!(log.check(2, TOTALS, TOTALS), Ok(()));
    let receipt = log.act(1, 1);
    log.confirm(1, receipt);
    assert_eq!(
        log.check(2, TOTALS, TOTALS),
        Err(AgentViolation::Repeated(1))
    );
}

#[test]
fn lost_and_repeated_messages_are_reported() {
    let mut log = two_turns();
    assert_eq!(
        log.check(3, TOTALS, TOTALS),
        Err(AgentViolation::Unhandled(2))
    );
    log.act(2, 1);
    assert_eq!(
        log.check(2, TOTALS, TOTALS),
        Err(AgentViolation::WrongMessage(2, 1))
    );
}

#[test]
fn a_directory_behind_the_journal_is_reported() {
    assert_eq!(
        two_turns().check(2, TOTALS, [1, 1]),
        Err(AgentViolation::WrongTotals("directory", [1, 1], TOTALS))
    );
}
