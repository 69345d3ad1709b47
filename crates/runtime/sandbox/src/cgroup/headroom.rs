//! Measures how close the runs are to the kernel's OOM killer, on the machine and in every enclosing cgroup.

use std::path::Path;

use super::{field, read, read_number};

/// The free memory that the supervisor defends is this part of the total, within the next two bounds.
const MARGIN_DIVISOR: u64 = 25;
const MARGIN_MIN: u64 = 32 << 20;
const MARGIN_MAX: u64 = 1 << 30;
const MEMINFO: &str = "/proc/meminfo";

/// Returns the bytes that the runs below `parent` can allocate before only the margin is left. The
/// result is negative in a shortage.
pub fn memory_headroom(parent: &Path) -> Option<i64> {
    let text = read(Path::new(MEMINFO))?;
    let total = meminfo_bytes(&text, "MemTotal:")?;
    let machine = above_margin(meminfo_bytes(&text, "MemAvailable:")?, total);
    let groups = parent
        .ancestors()
        .filter_map(|dir| group_headroom(dir, total));
    groups.chain([machine]).min()
}

/// The machine's memory in bytes.
pub fn machine_memory() -> Option<u64> {
    meminfo_bytes(&read(Path::new(MEMINFO))?, "MemTotal:")
}

fn meminfo_bytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

fn above_margin(free: u64, total: u64) -> i64 {
    free.cast_signed()
        - (total / MARGIN_DIVISOR)
            .clamp(MARGIN_MIN, MARGIN_MAX)
            .cast_signed()
}

/// Returns `None` unless the cgroup has a limit below the machine's memory.
fn group_headroom(dir: &Path, machine: u64) -> Option<i64> {
    let number = |file: &str| read_number(&dir.join(file));
    if let Some(limit) = number("memory.max") {
        let stat = read(&dir.join("memory.stat")).filter(|_| limit < machine)?;
        let cache = ["active_file", "inactive_file", "slab_reclaimable"];
        let cache: u64 = cache.iter().filter_map(|key| field(&stat, key)).sum();
        let used = number("memory.current")?.saturating_sub(cache);
        return Some(above_margin(limit.saturating_sub(used), limit));
    }
    // A container's root cgroup also reports the limit of a cgroup that it cannot see.
    let own = number("memory.limit_in_bytes")?;
    let is_root = dir
        .parent()
        .is_none_or(|up| !up.join("memory.stat").exists());
    let is_container = is_root && !dir.join("release_agent").exists();
    if own >= machine && !is_container {
        return None;
    }
    let stat = read(&dir.join("memory.stat"))?;
    let limit = field(&stat, "hierarchical_memory_limit").unwrap_or(own);
    let used = field(&stat, "total_rss")? + field(&stat, "total_shmem")?;
    (limit < machine).then(|| above_margin(limit.saturating_sub(used), limit))
}

#[cfg(test)]
mod tests {
    use super::group_headroom;

    const MIB: u64 = 1 << 20;

    fn headroom_mib(files: &[(&str, String)]) -> Option<i64> {
        let group = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(group.path().join(name), text).unwrap();
        }
        group_headroom(group.path(), 4_096 * MIB).map(|bytes| bytes >> 20)
    }

    #[test]
    fn cached_files_count_as_free_in_both_cgroup_versions() {
        let v2 = [
            ("memory.max", (500 * MIB).to_string()),
            ("memory.current", (500 * MIB).to_string()),
            ("memory.stat", format!("inactive_file {}\n", 100 * MIB)),
        ];
        assert_eq!(headroom_mib(&v2), Some(68));
        let v1 = [
            ("memory.limit_in_bytes", (500 * MIB).to_string()),
            (
                "memory.stat",
                format!("total_rss {}\ntotal_shmem {}\n", 400 * MIB, 90 * MIB),
            ),
        ];
        assert_eq!(headroom_mib(&v1), Some(-22));
        assert_eq!(headroom_mib(&[("memory.max", "max".to_owned())]), None);
    }
}
