//! Provides a short, shell-safe path to an unsandboxed task's directory. Unix socket paths are
//! limited to 107 bytes, and spaces would split shell words.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

/// Leaves room for what Python and browsers put behind it.
const SHORT: usize = 44;

/// Where the link of a run may be, which is known by the place of its logs. A read-only container may write only in some.
fn links(logs: &Path) -> [PathBuf; 3] {
    let mut hasher = DefaultHasher::new();
    logs.hash(&mut hasher);
    let name = format!("prism-{:016x}", hasher.finish());
    let mut places = ["/dev/shm".into(), "/tmp".into(), std::env::temp_dir()];
    // In memory it costs no write to a disk, and no cleaning of `/tmp` takes it. But logind removes an account's files there at its logout.
    if !rustix::process::geteuid().is_root() {
        places.swap(0, 1);
    }
    places.map(|dir: PathBuf| dir.join(&name))
}

/// The directory by a short path, or as it is where no link can be made.
pub fn make(dir: &Path, logs: &Path) -> PathBuf {
    let leads_there = |link: &PathBuf| {
        // It may be there from before; one of another account is never used.
        let own = rustix::process::geteuid().as_raw();
        symlink(dir, link).is_ok()
            || link.symlink_metadata().is_ok_and(|meta| meta.uid() == own)
                && link.read_link().is_ok_and(|to| to == dir)
    };
    let needs_one = dir.as_os_str().len() > SHORT || !is_one_word(dir);
    let link = needs_one.then(|| links(logs).into_iter().find(leads_there));
    let Some(link) = link.flatten() else {
        return dir.to_owned();
    };
    // A long link takes a block, and whoever removes its last name may wait for the disk. With this one that is not the supervisor, for
    // which all runs would wait.
    let _on_another_file_system = fs::hard_link(&link, dir.join("link"));
    link
}

/// Whether a shell takes it as it stands.
pub fn is_one_word(path: &Path) -> bool {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+@%".contains(c);
    path.to_str().is_some_and(|text| text.chars().all(is_plain))
}

/// The run is over.
pub fn remove(logs: &Path) {
    let _there_was_one = links(logs).iter().any(|link| fs::remove_file(link).is_ok());
}
