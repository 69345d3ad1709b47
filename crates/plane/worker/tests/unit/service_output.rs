//! Tests of the `service::output` module.

use prism_worker::internals::FastPollers;

#[test]
fn a_reader_counts_until_it_waits_no_more() {
    let readers = FastPollers::default();
    let (one, before) = readers.one_more();
    assert_eq!(before, 0);
    let (two, before) = readers.one_more();
    assert_eq!(before, 1);
    drop(one);
    assert_eq!(readers.one_more().1, 1);
    drop(two);
    assert_eq!(readers.one_more().1, 0);
}
