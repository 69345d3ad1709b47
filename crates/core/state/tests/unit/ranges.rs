//! Tests of the `ranges` module.

use std::collections::BTreeSet;

use prism_state::Ranges;

#[test]
fn agrees_with_a_plain_set() {
    let mut plain: BTreeSet<u32> = (0..50).collect();
    let mut ranges = Ranges::from_range(0..50);
    let mut x = 12345u32;
    for _ in 0..2000 {
        x = x.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let n = (x >> 16) % 60;
        if x & 0x8000 == 0 {
            ranges.insert(n);
            plain.insert(n);
        } else {
            ranges.remove(n);
            plain.remove(&n);
        }
        assert_eq!(ranges.contains(n), plain.contains(&n));
    }
    assert_eq!(
        ranges.iter().collect::<Vec<_>>(),
        plain.iter().copied().collect::<Vec<_>>()
    );
    assert_eq!(ranges.len() as usize, plain.len());
    let touching = ranges
        .ranges()
        .zip(ranges.ranges().skip(1))
        .any(|(a, b)| a.end >= b.start);
    assert!(!touching);
}
