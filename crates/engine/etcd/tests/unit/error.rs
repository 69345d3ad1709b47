//! Tests of the `error` module.

use prism_etcd::internals::{CallError, RejectionKind};

#[test]
fn only_words_that_are_known_say_that_nothing_was_done() {
    let full = CallError::of(429, "etcdserver: mvcc: database space exceeded");
    assert_eq!(full.kind(), Some(RejectionKind::NoSpace));
    assert!(full.advice().contains("alarm disarm"));
    for unsure in [
        "etcdserver: request timed out",
        "etcdserver: leader changed",
        "etcdserver: request timed out, possibly due to previous leader failure",
        "",
    ] {
        assert_eq!(CallError::of(503, unsure).kind(), None, "{unsure}");
    }
}
