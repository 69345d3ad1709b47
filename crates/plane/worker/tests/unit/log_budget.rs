//! Tests of the `log_budget` module.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use prism_types::{Bytes, Id};
use prism_worker::internals::{LEAST, LogSizes};

/// What a task takes that has printed one word.
const TASK: u64 = 2 * LEAST;

/// Jobs with so many tasks, each of a namespace; the first one runs. Answers how many are left of each within a budget of tasks.
fn left(jobs: &[(&str, u32)], budget: u64) -> Vec<usize> {
    let dir = tempfile::tempdir().unwrap();
    let ids: Vec<Id> = (0..jobs.len() as u64).map(|n| Id::new(n, 1)).collect();
    let mut owners = BTreeMap::new();
    for (id, (namespace, tasks)) in ids.iter().zip(jobs) {
        owners.insert(*id, namespace.parse().unwrap());
        for task in 0..*tasks {
            let task = dir.path().join(format!("{id}/{task}.1"));
            fs::create_dir_all(&task).unwrap();
            fs::write(task.join("stdout.0"), "done\n").unwrap();
        }
    }
    let (live, mut sizes) = (BTreeSet::from([ids[0]]), LogSizes::default());
    sizes.measure(dir.path(), &live).unwrap();
    let total = Bytes(budget * TASK + jobs.len() as u64 * LEAST);
    sizes.trim(dir.path(), total, &live, &owners).unwrap();
    let count = |id: &Id| fs::read_dir(dir.path().join(id.to_string())).map_or(0, Iterator::count);
    ids.iter().map(count).collect()
}

#[test]
fn the_job_that_takes_most_blocks_loses_first() {
    let jobs = [("a", 3), ("a", 1), ("a", 10), ("a", 4)];
    assert_eq!(left(&jobs, 18), [3, 1, 10, 4]);
    assert_eq!(left(&jobs, 14), [3, 1, 6, 4]);
    assert_eq!(left(&jobs, 8), [3, 1, 2, 2]);
    assert_eq!(left(&jobs, 0), [3, 0, 0, 0]);
}

#[test]
fn a_namespace_within_its_share_loses_nothing_for_another() {
    assert_eq!(
        left(&[("loud", 30), ("loud", 2), ("quiet", 6)], 20),
        [30, 0, 6]
    );
}
