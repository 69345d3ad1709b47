//! Finds the current user's supervisor processes.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use super::bootstrap::COMMAND;

/// Their directories. One in a container names a path of its own, which here is another directory or none.
pub fn supervised_directories() -> Vec<PathBuf> {
    let own = rustix::process::geteuid().as_raw();
    let of = |process: fs::DirEntry| {
        let line = fs::read(process.path().join("cmdline")).ok()?;
        let mut words = line.split(|byte| *byte == 0).skip(1);
        let dir = words
            .next()
            .filter(|word| *word == COMMAND.as_bytes())
            .and(words.next())?;
        let dir = PathBuf::from(OsStr::from_bytes(dir));
        // Anybody can start a program with such arguments, and not make a directory of this account.
        let is_ours = fs::symlink_metadata(&dir).ok()?.uid() == own;
        (is_ours && dir.is_absolute() && crate::still_runs(&dir)).then_some(dir)
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(of).collect()
}
