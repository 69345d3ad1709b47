//! Tests of the `calls` module.

use prism_transport::internals::{AT_ONCE, CallGuard, PendingCalls};
use prism_types::Reason;

#[test]
fn only_what_is_on_the_wire_is_cancelled() {
    let calls = PendingCalls::new();
    let (waits, written, answered) = (
        calls.begin().unwrap(),
        calls.begin().unwrap(),
        calls.begin().unwrap(),
    );
    assert!(calls.write(written.number) && calls.write(answered.number));
    let number = written.number;
    drop(written);
    calls.answered(answered.number, vec![1]);
    drop(answered);
    let early = waits.number;
    drop(waits);
    assert_eq!(calls.take_given_up(), [number]);
    assert!(calls.take_given_up().is_empty());
    assert!(!calls.write(early), "given up before it was written");
    assert!(!calls.expects(number));
}

#[test]
fn there_are_only_so_many_and_one_that_is_over_makes_room() {
    let calls = PendingCalls::new();
    let mut all: Vec<CallGuard> = (0..AT_ONCE).map(|_| calls.begin().unwrap()).collect();
    let refused = calls.begin().unwrap_err();
    assert_eq!(refused.reason, Reason::Overloaded);
    all.pop();
    calls.begin().unwrap();
    calls.end();
    assert_eq!(calls.begin().unwrap_err().reason, Reason::Lost);
}
