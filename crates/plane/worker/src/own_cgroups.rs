//! Finds this process's cgroups, whose limits determine the node's capacity.

use std::fs;
use std::path::{Path, PathBuf};

/// The groups of cgroup v2 from the root down to that of this process.
pub(crate) fn groups_of_v2() -> Vec<PathBuf> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let way = own.lines().find_map(|line| line.strip_prefix("0::/"));
    let mut at = PathBuf::from("/sys/fs/cgroup");
    let mut groups = vec![at.clone()];
    for part in way.unwrap_or_default().split('/') {
        if part.is_empty() || part == ".." {
            break;
        }
        at.push(part);
        groups.push(at.clone());
    }
    groups
}

/// This process's group of a controller of cgroup v1. Most containers see only that, as the root; some see the whole tree.
pub(crate) fn group_of_v1(controller: &str) -> PathBuf {
    let root = Path::new("/sys/fs/cgroup").join(controller);
    let all = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = all.lines().find_map(|line| {
        let (controllers, way) = line.split_once(':')?.1.split_once(":/")?;
        controllers
            .split(',')
            .any(|name| name == controller)
            .then(|| root.join(way))
    });
    own.filter(|dir| dir.is_dir()).unwrap_or(root)
}
