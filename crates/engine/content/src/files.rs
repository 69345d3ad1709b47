//! File system and hashing helpers.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::digest::{Context, SHA256};

/// Takes the digest of what is written to it.
struct HashWriter(Context);

impl Write for HashWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The SHA-256 in hexadecimal, and the length.
///
/// # Errors
/// The reader's.
pub fn sha256_of(from: impl Read) -> io::Result<(String, u64)> {
    let mut hashing = HashWriter(Context::new(&SHA256));
    let size = io::copy(&mut BufReader::with_capacity(64 << 10, from), &mut hashing)?;
    Ok((
        hashing
            .0
            .finish()
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect(),
        size,
    ))
}

/// Makes a folder with its parents, for this account only.
///
/// # Errors
/// The disk's.
pub fn private_dir(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
}

/// Writes a file for this account only: whole or not at all, and durably.
///
/// # Errors
/// The disk's.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    private_dir(dir)?;
    let mut new = tempfile::NamedTempFile::new_in(dir)?;
    new.write_all(content)?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    File::open(dir)?.sync_all()
}

/// The names and paths in a folder; none if it cannot be read.
pub fn entries(dir: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let all = fs::read_dir(dir).into_iter().flatten().flatten();
    all.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
}

/// Waits for the lock of a folder, which it makes.
pub(crate) fn lock(dir: &Path) -> io::Result<File> {
    loop {
        private_dir(dir)?;
        let held = File::open(dir)?;
        held.lock()?;
        // Whoever had it before may have removed the folder.
        if fs::metadata(dir).ok().map(|now| now.ino()) == Some(held.metadata()?.ino()) {
            return Ok(held);
        }
    }
}

pub(crate) fn try_lock(dir: &Path) -> Option<File> {
    File::open(dir).ok().filter(|held| held.try_lock().is_ok())
}

/// One more name for a file; a copy where it can have none.
pub(crate) fn link(from: &Path, to: &Path) -> io::Result<()> {
    let dir = to.parent().ok_or(io::ErrorKind::InvalidInput)?;
    match fs::hard_link(from, to) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => {
            let mut new = tempfile::NamedTempFile::new_in(dir)?;
            io::copy(&mut File::open(from)?, new.as_file_mut())?;
            new.as_file().sync_all()?;
            Ok(new.persist(to).map(drop)?)
        }
        _ => Ok(()),
    }
}

/// For how long a file has had no other name, or a folder no change.
pub(crate) fn unused_for(path: &Path) -> Option<Duration> {
    let meta = fs::symlink_metadata(path)
        .ok()
        .filter(|meta| meta.is_dir() || meta.nlink() == 1)?;
    let changed = UNIX_EPOCH
        + Duration::new(
            meta.ctime().unsigned_abs(),
            u32::try_from(meta.ctime_nsec()).ok()?,
        );
    Some(changed.elapsed().unwrap_or_default())
}

pub(crate) fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}
