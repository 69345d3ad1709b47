//! Compares the cold keys with an ordinary map.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_cold::{ColdEntry, ColdKeys, ColdWrites, merge_sorted, prefix_end};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

fn key() -> impl Strategy<Value = String> {
    vec(0..4_u8, 1..4).prop_map(|it| it.iter().map(|n| char::from(b'a' + n)).collect())
}

fn take<T>(mut items: impl DoubleEndedIterator<Item = T>, ends: &[bool]) -> Vec<Option<T>> {
    let next = |is_front: &bool| match is_front {
        true => items.next(),
        false => items.next_back(),
    };
    ends.iter().map(next).collect()
}

proptest! {
    #[test]
    fn a_range_shows_recent_writes_over_the_source_from_both_ends(
        stored in btree_map(key(), vec(any::<u8>(), 1), 0..60),
        writes in vec((key(), proptest::option::of(vec(any::<u8>(), 1))), 0..60),
        (start, end) in (key(), key()),
        ends in vec(any::<bool>(), 90),
    ) {
        let (mut keys, mut model) = (ColdKeys::default(), stored.clone());
        keys.rebase(Arc::new(stored));
        for (key, value) in writes {
            keys.write(&key, value.as_deref());
            match value {
                Some(value) => model.insert(key, value),
                None => model.remove(&key),
            };
        }
        let expected = model.into_iter().filter(|(key, _)| start <= *key && *key < end);
        prop_assert_eq!(take(keys.range(start.clone(), end.clone()), &ends), take(expected, &ends));
    }

    #[test]
    fn a_merge_is_sorted_from_both_ends(
        left in btree_set(any::<u8>(), 0..20),
        right in btree_set(any::<u8>(), 0..20),
        ends in vec(any::<bool>(), 45),
    ) {
        let mut all = Vec::from_iter(left.iter().chain(&right));
        all.sort();
        let merged = merge_sorted(left.iter(), right.iter());
        prop_assert_eq!(take(merged, &ends), take(all.into_iter(), &ends));
    }
}

fn entry(name: &str, amount: u64) -> ColdEntry {
    let mut entry = ColdEntry::default();
    entry.record(format!("record/{name}"), &name);
    entry.total("sum/all".to_owned(), amount);
    entry
}

fn commit(keys: &mut ColdKeys, change: impl FnOnce(&mut ColdWrites)) {
    let mut writes = ColdWrites::default();
    change(&mut writes);
    for (key, value) in writes.finish(|key| keys.total(key)) {
        keys.write(&key, value.as_deref());
    }
}

#[test]
fn removing_every_entry_leaves_no_key_or_total() {
    let mut keys = ColdKeys::default();
    commit(&mut keys, |writes| writes.add(entry("a", 2)));
    commit(&mut keys, |writes| writes.add(entry("b", 3)));
    assert_eq!(Vec::from_iter(keys.totals("sum/")), [("all".to_owned(), 5)]);
    commit(&mut keys, |writes| {
        writes.remove(entry("a", 2));
        writes.remove(entry("b", 3));
    });
    assert!(keys.is_unused());
}

#[test]
fn a_value_that_does_not_decode_is_a_fault_with_its_key() {
    let mut keys = ColdKeys::default();
    keys.write("record/a", Some(&[0xc1]));
    assert_eq!(keys.clone().record::<String>("record/a"), None);
    assert_eq!(keys.fault().map(|it| it.key.as_str()), Some("record/a"));
}

#[test]
fn the_first_key_costs_the_same_in_a_larger_range() {
    let reads = [100, 10_000].map(|count| {
        let stored = (0..count).map(|n| (format!("k/{n:05}"), Vec::new()));
        let mut keys = ColdKeys::default();
        keys.rebase(Arc::new(BTreeMap::from_iter(stored)));
        assert!(keys.prefix("k/").next().is_some());
        keys.reads()
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn a_prefix_ends_after_all_its_keys() {
    assert_eq!(prefix_end("cold/"), "cold0");
    assert_eq!(prefix_end("a\u{10ffff}"), "b");
}
