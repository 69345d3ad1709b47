//! Tests which logs a node asks the leader about.

use std::collections::BTreeSet;

use prism_types::{Id, Name};
use prism_worker::internals::{RECHECKS_MAX, next_queries};

#[test]
fn a_full_query_covers_all_logs_in_bounded_parts() {
    let on_disk = BTreeSet::from_iter((0..RECHECKS_MAX as u128 + 3).map(Id));
    let namespace: Name = "default".parse().unwrap();
    let known = on_disk.iter().skip(1).map(|id| (*id, namespace.clone()));
    let (owners, mut from) = (known.collect(), Some(Id::default()));
    let first = next_queries(&on_disk, &owners, &mut from);
    let second = next_queries(&on_disk, &owners, &mut from);
    assert_eq!((first.len(), second.len()), (RECHECKS_MAX + 1, 3));
    assert_eq!(BTreeSet::from_iter([first, second].concat()), on_disk);
    assert_eq!(next_queries(&on_disk, &owners, &mut from), [Id(0)]);
}
