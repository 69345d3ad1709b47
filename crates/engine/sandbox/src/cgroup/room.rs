//! Reads the limits and limit events of enclosing cgroups, such as a container's or service's.

use std::fs;
use std::path::{Path, PathBuf};

/// Cgroup v1 says that there is no limit by a number above this.
const NONE_OF_V1: u64 = 1 << 62;

/// The directories of those groups for a controller, the innermost first. A container sees only some of them.
fn own_groups(controller: &str) -> Vec<PathBuf> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let mut groups = Vec::new();
    for line in own.lines() {
        let (_, group) = line.split_once(':').unwrap_or_default();
        let root = Path::new("/sys/fs/cgroup");
        let (root, path) = match group.split_once(':') {
            Some(("", path)) => (root.to_owned(), path),
            Some((kinds, path)) if kinds.split(',').any(|kind| kind == controller) => {
                (root.join(controller), path)
            }
            _ => continue,
        };
        let path = Path::new(path.trim_start_matches('/'));
        groups.extend(path.ancestors().map(|group| root.join(group)));
    }
    groups
}

/// How many more processes they allow; nothing where none has such a limit.
pub fn free_processes() -> Option<u64> {
    let groups = own_groups("pids");
    groups.iter().filter_map(|group| free_in(group)).min()
}

fn free_in(group: &Path) -> Option<u64> {
    let most = super::read_number(&group.join("pids.max"))?;
    let now = super::read_number(&group.join("pids.current"))?;
    Some(most.saturating_sub(now))
}

/// A limit of those groups, which all runs share where they have no groups of their own.
#[derive(Debug)]
pub struct SharedLimit {
    /// The lowest that is set.
    pub limit: Option<u64>,
    /// The files that count its hits, and the count's name in them.
    counters: Vec<PathBuf>,
    key: &'static str,
    seen: u64,
}

impl SharedLimit {
    /// On memory; a hit is a program that the kernel killed.
    pub fn memory() -> Self {
        let limits = ["memory.max", "memory.limit_in_bytes"];
        let counters = ["memory.events", "memory.oom_control"];
        let groups = own_groups("memory");
        let mut found = Self::find(&groups, &limits, &counters, "oom_kill");
        // That of a group above the container, as an ECS task has it.
        let stats = groups
            .iter()
            .filter_map(|group| super::read(&group.join("memory.stat")));
        let above = stats.filter_map(|stat| super::field(&stat, "hierarchical_memory_limit"));
        found.limit = above
            .chain(found.limit)
            .min()
            .filter(|limit| *limit < NONE_OF_V1);
        found
    }

    /// On processes; a hit is one that was refused.
    pub fn processes() -> Self {
        Self::find(&own_groups("pids"), &["pids.max"], &["pids.events"], "max")
    }

    /// The same beside runs that have groups. From Linux 6.11 on a refusal is counted only where the limit is.
    pub fn processes_above() -> Self {
        let groups = own_groups("pids").into_iter();
        let counters = groups.map(|group| group.join("pids.events.local"));
        let mut found = Self {
            counters: counters.filter(|file| file.exists()).collect(),
            ..Self::processes()
        };
        found.was_hit();
        found
    }

    fn find(groups: &[PathBuf], limits: &[&str], counters: &[&str], key: &'static str) -> Self {
        let files = |names: &[&str]| -> Vec<PathBuf> {
            let each = |group: &PathBuf| names.iter().map(|n| group.join(n)).collect::<Vec<_>>();
            groups.iter().flat_map(each).collect()
        };
        let limits = files(limits);
        let limits = limits.iter().filter_map(|file| super::read_number(file));
        let counter = files(counters).into_iter().find(|file| file.exists());
        let mut found = Self {
            limit: limits.min().filter(|limit| *limit < NONE_OF_V1),
            counters: counter.into_iter().collect(),
            key,
            seen: 0,
        };
        found.was_hit();
        found
    }

    /// Whether it was hit since this was last asked.
    pub fn was_hit(&mut self) -> bool {
        let count = |file: &PathBuf| super::field(&super::read(file)?, self.key);
        let now: Option<u64> = self.counters.iter().map(count).sum();
        let now = now.unwrap_or(self.seen);
        std::mem::replace(&mut self.seen, now) < now
    }
}

#[cfg(test)]
mod tests {
    use super::{SharedLimit, free_in};

    #[test]
    fn a_group_without_a_limit_has_none() {
        let group = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(group.path().join(name), text).unwrap();
        assert_eq!(free_in(group.path()), None);
        write("pids.current", "40\n");
        write("pids.max", "max\n");
        assert_eq!(free_in(group.path()), None);
        write("pids.max", "100\n");
        assert_eq!(free_in(group.path()), Some(60));
    }

    #[test]
    fn a_hit_of_a_shared_limit_is_told_once() {
        let outer = tempfile::tempdir().unwrap();
        let groups = [outer.path().join("unseen"), outer.path().to_owned()];
        let write = |name: &str, text: &str| std::fs::write(groups[1].join(name), text).unwrap();
        write("pids.max", "100\n");
        write("pids.events", "max 3\n");
        let mut shared = SharedLimit::find(&groups, &["pids.max"], &["pids.events"], "max");
        assert_eq!((shared.limit, shared.was_hit()), (Some(100), false));
        write("pids.events", "max 4\n");
        assert_eq!((shared.was_hit(), shared.was_hit()), (true, false));
    }
}
