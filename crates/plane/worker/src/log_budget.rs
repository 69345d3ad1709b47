//! Keeps logs within the node's budget. Deletes the oldest output of the largest job or sandbox in
//! the largest namespace first, so one noisy job cannot evict other jobs' small logs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use prism_types::{Bytes, Id, Name, fair_limit};

/// What each directory of a job or sandbox took when it was last changed, so that only those are walked which may have grown.
#[derive(Debug, Default)]
pub struct LogSizes(BTreeMap<Id, (Option<SystemTime>, u64)>);

impl LogSizes {
    /// Counts anew what has changed under `dir`.
    pub fn measure(&mut self, dir: &Path, live: &BTreeSet<Id>) -> io::Result<()> {
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let id = entry
                .file_name()
                .to_str()
                .and_then(|name| name.parse().ok());
            // It may have been removed with its job meanwhile.
            let (Some(id), Ok(meta)) = (id, entry.metadata()) else {
                continue;
            };
            let changed = meta.modified().ok().filter(|_| !live.contains(&id));
            let size = match self.0.get(&id) {
                Some((then, size)) if changed.is_some() && *then == changed => *size,
                _ => size_of(&entry.path())?,
            };
            found.insert(id, (changed, size));
        }
        self.0 = found;
        Ok(())
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = Id> {
        self.0.keys().copied()
    }

    /// Removes output until all together is at most `total`, as far as that goes: those in `live` keep all, and nobody makes up for another
    /// namespace's. Answers the bytes freed.
    pub fn trim(
        &self,
        dir: &Path,
        total: Bytes,
        live: &BTreeSet<Id>,
        owners: &BTreeMap<Id, Name>,
    ) -> io::Result<u64> {
        let mut by_namespace: BTreeMap<Option<&Name>, Vec<(Id, u64)>> = BTreeMap::new();
        for (id, (_, size)) in &self.0 {
            by_namespace
                .entry(owners.get(id))
                .or_default()
                .push((*id, *size));
        }
        let sum = |all: &Vec<(Id, u64)>| all.iter().map(|(_, size)| size).sum::<u64>();
        let share = fair_limit(by_namespace.values().map(sum).collect(), total.0);
        let mut freed = 0;
        for mut all in by_namespace.into_values() {
            let mut excess = sum(&all).saturating_sub(share);
            all.retain(|(id, _)| !live.contains(id));
            let room = sum(&all).saturating_sub(excess);
            let most = fair_limit(all.iter().map(|(_, size)| *size).collect(), room);
            for (id, size) in all.into_iter().filter(|(_, size)| *size > most) {
                let removed = remove_oldest(&dir.join(id.to_string()), (size - most).min(excess))?;
                freed += removed;
                excess = excess.saturating_sub(removed);
            }
        }
        Ok(freed)
    }
}

/// Removes what is in a directory, the oldest first, until so many bytes are free; the directory itself too once it is empty.
fn remove_oldest(dir: &Path, bytes: u64) -> io::Result<u64> {
    let mut entries: Vec<(SystemTime, PathBuf)> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let changed = entry.metadata()?.modified();
        entries.push((changed.unwrap_or(SystemTime::UNIX_EPOCH), entry.path()));
    }
    entries.sort();
    let mut freed = 0;
    for (_, path) in entries {
        if freed >= bytes {
            return Ok(freed);
        }
        freed += size_of(&path)?;
        match path.is_dir() {
            true => fs::remove_dir_all(&path)?,
            false => fs::remove_file(&path)?,
        }
    }
    freed += size_of(dir)?;
    fs::remove_dir(dir)?;
    Ok(freed)
}

/// What it takes of the disk: one word takes a block, and its folder another. What goes meanwhile takes nothing.
fn size_of(path: &Path) -> io::Result<u64> {
    let walk = || -> io::Result<u64> {
        let meta = fs::symlink_metadata(path)?;
        let mut sum = (meta.blocks() * 512).max(LEAST);
        if meta.is_dir() {
            for entry in fs::read_dir(path)? {
                sum += size_of(&entry?.path())?;
            }
        }
        Ok(sum)
    };
    match walk() {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
        counted => counted,
    }
}

/// Where a file system says that a small file or a folder takes no block, it takes an inode.
pub const LEAST: u64 = 4096;
