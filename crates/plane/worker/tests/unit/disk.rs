//! Tests of the `disk` module.

use prism_worker::internals::limit;

#[test]
fn a_soft_limit_holds_once_its_grace_is_over() {
    assert_eq!(limit((Some(9), Some(5)), Some(0)), Some(9));
    assert_eq!(limit((Some(9), Some(5)), Some(u64::MAX)), Some(9));
    assert_eq!(limit((Some(0), Some(5)), Some(1)), Some(5));
    assert_eq!(limit((Some(0), Some(0)), Some(0)), None);
}
