//! Varies the first PID of each task. Programs use PIDs for file names and random seeds, and every
//! task would otherwise be PID 2.

use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;

use prism_types::TaskRef;

/// 2^32 divided by the golden ratio: its multiples keep as far from each other as can be, however many they are.
const STRIDE: u32 = 0x9e37_79b9;

/// Holds the number that was given last in this pid namespace.
pub const LAST: &str = "/proc/sys/kernel/ns_last_pid";

/// So many numbers has a sandbox in which tasks follow each other; and so many of these blocks there have to be.
pub const BLOCK: u32 = 128;
const BLOCKS: u32 = 16_384;

/// Read by the first child of a maker for all that follow.
static LIMIT: LazyLock<Option<u32>> = LazyLock::new(|| {
    let text = fs::read_to_string("/proc/sys/kernel/pid_max").ok()?;
    text.trim().parse().ok()
});

/// Has the next process of this pid namespace get a number of the task's own. It tells nothing of the host, and holds between
/// machines. Where `/proc/sys` is read-only the numbers begin with 2.
pub fn begin_apart(task: TaskRef) {
    if let Some(limit) = *LIMIT {
        let _read_only = fs::write(LAST, number_before(task, limit).to_string());
    }
}

/// The same for a [`BLOCK`] of numbers, above all those; false where the kernel has too few, and the task begins as any other.
pub fn begin_block(task: TaskRef) -> bool {
    if LIMIT.is_none_or(|limit| limit < 2 * BLOCKS * BLOCK) {
        begin_apart(task);
        return false;
    }
    let block = BLOCKS + number_before(task, 2 * BLOCKS) - 1;
    let _read_only = fs::write(LAST, (block * BLOCK + 1).to_string());
    true
}

/// From 1 to half the limit at most, so that the task's next processes have room.
fn number_before(task: TaskRef, limit: u32) -> u32 {
    let bits = limit.max(4).ilog2() - 1;
    let of_job = BuildHasherDefault::<DefaultHasher>::default().hash_one((task.job, task.attempt));
    // Odd, so that all numbers come before one comes again.
    let stride = STRIDE >> (32 - bits) | 1;
    let at = (of_job as u32).wrapping_add(task.index.wrapping_mul(stride));
    at % (1 << bits) + 1
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prism_types::JobId;

    use super::*;

    #[test]
    fn tasks_of_a_job_begin_far_from_each_other() {
        for (limit, count, apart) in [
            (32_768, 16_384, 1),
            (32_768, 64, 50),
            (4_194_304, 1_000, 50),
        ] {
            let task = |index| TaskRef {
                job: JobId::new(1, 1),
                index,
                attempt: 1,
            };
            let all: BTreeSet<u32> = (0..count).map(|n| number_before(task(n), limit)).collect();
            let all = Vec::from_iter(all);
            assert_eq!(all.len(), count as usize);
            assert!(all.windows(2).all(|two| two[1] - two[0] >= apart));
            assert!(all.iter().all(|number| (1..=limit / 2).contains(number)));
        }
    }
}
