//! Tests of the `pages` module.

use prism_etcd::internals::PageCursor;

/// Reads the sorted `keys` under `k/`. Also returns how many keys the ranges held together.
fn read(keys: &[Vec<u8>], limit: usize) -> (Vec<Vec<u8>>, usize) {
    let (mut cursor, mut found, mut visited) = (PageCursor::new(b"k/".to_vec()), Vec::new(), 0);
    while let Some((from, end)) = cursor.range() {
        let position = |bound: &Vec<u8>| keys.partition_point(|key| key < bound);
        let range = &keys[position(&from)..position(&end)];
        let page = &range[..range.len().min(limit)];
        visited += range.len();
        found.extend_from_slice(page);
        match range.len() > limit {
            true => cursor.continue_after(&page[0], &page[limit - 1]),
            false => cursor.finish_range(),
        }
    }
    (found, visited)
}

#[test]
fn every_key_of_the_prefix_is_read_once() {
    let mut inside = vec![b"k/".to_vec()];
    for at in 0..40 {
        let parent = inside[at].clone();
        inside.extend([0, b'a', 255].map(|byte| [&parent[..], &[byte]].concat()));
    }
    inside.sort();
    let keys = [vec![b"j".to_vec()], inside.clone(), vec![b"k0".to_vec()]].concat();
    for limit in 1..30 {
        assert_eq!(read(&keys, limit).0, inside, "{limit}");
    }
}

#[test]
fn the_work_for_each_key_does_not_grow_with_the_number_of_keys() {
    for count in [5_000, 100_000] {
        let keys = Vec::from_iter((0..count).map(|n| format!("k/cold/{n:016x}").into_bytes()));
        let (found, visited) = read(&keys, 100);
        assert!(found == keys && visited < 20 * count, "{visited}");
    }
}
