//! Keeps the outside names that an instance without network access looked up. They are in a file,
//! so that the daemon can read them without a call when the instance exits.

use std::collections::HashSet;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use prism_types::{BLOCKED_MAX, InstanceId};

use crate::files;

fn path(dir: &Path, instance: InstanceId) -> PathBuf {
    dir.join(files::BLOCKED).join(instance.to_string())
}

/// Concurrent queries can record a name twice.
pub(crate) fn read(dir: &Path, instance: InstanceId) -> Vec<String> {
    let text = fs::read_to_string(path(dir, instance)).unwrap_or_default();
    Vec::from_iter(text.lines().map(str::to_owned))
}

/// The instances that have any name recorded.
pub(crate) fn list(dir: &Path) -> HashSet<InstanceId> {
    let entries = fs::read_dir(dir.join(files::BLOCKED))
        .into_iter()
        .flatten()
        .flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

/// Skips a name without a dot, which is a missing service, and reverse lookups.
pub(super) fn record(dir: &Path, instance: InstanceId, name: &str) -> io::Result<()> {
    let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !name.contains('.') || name.ends_with(".arpa") || !name.bytes().all(is_host_byte) {
        return Ok(());
    }
    let known = read(dir, instance);
    if known.len() >= 2 * BLOCKED_MAX || known.iter().any(|it| it == name) {
        return Ok(());
    }
    fs::create_dir_all(dir.join(files::BLOCKED))?;
    files::open(&path(dir, instance))?.write_all(format!("{name}\n").as_bytes())
}

pub(super) fn forget(dir: &Path, instance: InstanceId) {
    let _usually_missing = fs::remove_file(path(dir, instance));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outside_hosts_are_kept_and_each_only_once() {
        let (dir, id) = (tempfile::tempdir().unwrap(), InstanceId::new(1, 0));
        for name in [
            "a.test",
            "db",
            "1.2.0.192.in-addr.arpa",
            "a.test",
            "b\n.test",
        ] {
            record(dir.path(), id, name).unwrap();
        }
        assert_eq!(read(dir.path(), id), ["a.test"]);
        assert_eq!(list(dir.path()), [id].into());
    }

    #[test]
    fn the_list_is_bounded() {
        let (dir, id) = (tempfile::tempdir().unwrap(), InstanceId::new(1, 0));
        for number in 0..100 {
            record(dir.path(), id, &format!("{number}.test")).unwrap();
        }
        assert_eq!(read(dir.path(), id).len(), 2 * BLOCKED_MAX);
    }
}
