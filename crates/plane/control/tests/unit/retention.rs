//! Tests of the `retention` module.

use prism_control::RetentionSweeper;
use prism_state::Retention;
use prism_types::{Bytes, Millis, TimeMs};

#[test]
fn a_clock_that_jumps_ahead_by_days_is_not_believed_at_once() {
    let mut janitor = RetentionSweeper::new(Retention::default(), Bytes(0));
    let day = Millis::DAY.0;
    assert!(janitor.trusts(TimeMs(100 * day)));
    assert!(janitor.trusts(TimeMs(100 * day + day / 2)));
    assert!(!janitor.trusts(TimeMs(400 * day)));
    assert!(!janitor.trusts(TimeMs(400 * day + 1_000)));
}
