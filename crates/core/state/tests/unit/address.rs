//! Tests of the `address` module.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;

use prism_state::internals::allocate;

#[test]
fn allocation_wraps_around_and_skips_used_addresses() {
    let address = |n| Ipv4Addr::new(10, 0, 0, n);
    let (mut used, mut cursor) = (BTreeSet::new(), 2);
    used.insert(address(1));
    for expected in [Some(3), Some(2), None] {
        let found = allocate(&used, &mut cursor, address(1)..=address(3)).ok();
        assert_eq!(found, expected.map(address));
        used.extend(found);
    }
}
