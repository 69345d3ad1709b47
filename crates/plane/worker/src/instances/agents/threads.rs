//! Reads the scheduling states of a sandbox's threads.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether a thread in this `proc` file system is running, or waiting for a CPU or a disk.
pub(super) fn any_busy(processes: &Path) -> bool {
    numbered_entries(processes.to_path_buf())
        .flat_map(|process| numbered_entries(process.join("task")))
        .any(|thread| fs::read(thread.join("stat")).is_ok_and(|stat| is_busy(&stat)))
}

fn numbered_entries(dir: PathBuf) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok())
        .map(|entry| entry.path())
}

/// The state follows the thread's name, which can contain any bytes.
fn is_busy(stat: &[u8]) -> bool {
    let fields = stat.rsplit(|byte| *byte == b')').next();
    matches!(fields, Some([b' ', b'R' | b'D', ..]))
}
