//! Rebuilds a directory from a validated manifest. No program can see the directory yet, and every
//! entry's parent is a directory of the manifest, so no path leads through a link.
//!
//! Nothing is synced: a run does not survive a reboot, and the next one restores again.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use prism_agent_blobs::{BlobError, EntryKind, Manifest, batches};
use rustix::fs::{self, AtFlags, Gid, Mode, OFlags, Timespec, Timestamps, Uid};

use crate::BlobClient;
use crate::error::Result;
use crate::index::{DirectoryIndex, IndexedFile, SettleClock};
use crate::scan::{DirectoryTree, ListedFile};

/// Creates the entries and downloads their content.
pub(crate) fn write_files(
    tree: &DirectoryTree,
    manifest: &Manifest,
    blobs: &BlobClient,
) -> Result<()> {
    let (root, mut chunks) = (&tree.0, Vec::new());
    for entry in &manifest.entries {
        let path = &entry.path[..];
        match &entry.kind {
            EntryKind::Directory => fs::mkdirat(root, path, Mode::RWXU)?,
            EntryKind::Symlink(target) => fs::symlinkat(&target[..], root, path)?,
            EntryKind::HardLink(first) => {
                let first = &manifest.entries[*first as usize].path[..];
                fs::linkat(root, first, root, path, AtFlags::empty())?;
            }
            EntryKind::File(content) => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = fs::openat(root, path, flags, Mode::RUSR | Mode::WUSR)?;
                fs::ftruncate(file, content.size)?;
                chunks.extend(
                    content
                        .stored_chunks()
                        .map(|(id, offset, length)| (path, id, offset, length)),
                );
            }
        }
    }
    let batches = batches(&chunks, |(.., length)| *length);
    if batches.len() > 1 {
        blobs.read_ahead(Vec::from_iter(
            chunks.iter().map(|(_, id, _, length)| (*id, *length)),
        ));
    }
    for batch in batches {
        let ids = Vec::from_iter(batch.iter().map(|(_, id, ..)| *id));
        let objects = blobs.get_batch(&ids);
        if let Err(BlobError::Lost(_)) = objects {
            for (path, id, ..) in batch {
                if let Err(BlobError::Lost(why)) = blobs.get_batch(&[*id]) {
                    let path = String::from_utf8_lossy(path);
                    return Err(BlobError::Lost(format!("file {path:?}: {why}")).into());
                }
            }
        }
        for ((path, _, offset, length), object) in batch.iter().zip(objects?) {
            let file = File::from(tree.open_at(path, OFlags::WRONLY)?);
            file.write_all_at(object.as_chunk(*length)?, *offset)?;
        }
    }
    Ok(())
}

/// Sets owners, modes and times, and records the resulting stamps in the index.
pub(crate) fn apply_metadata(
    tree: &DirectoryTree,
    index: &mut DirectoryIndex,
    owner: Option<(u32, u32)>,
) -> Result<()> {
    let (root, no_follow) = (&tree.0, AtFlags::SYMLINK_NOFOLLOW);
    let set_owner = |path: &[u8]| {
        owner.map_or(Ok(()), |(uid, gid)| {
            let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
            fs::chownat(root, path, Some(uid), Some(gid), no_follow)
        })
    };
    // As for a managed volume, any user of the sandbox may write. The private parent guards it.
    fs::fchmod(root, Mode::from_raw_mode(0o777))?;
    set_owner(b".")?;
    for IndexedFile { entry, .. } in index.files().values().rev() {
        let path = &entry.path[..];
        let time = Timespec {
            tv_sec: entry.modified.0,
            tv_nsec: entry.modified.1.into(),
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        set_owner(path)?;
        fs::utimensat(root, path, &times, no_follow)?;
        if !matches!(entry.kind, EntryKind::Symlink(_)) {
            fs::chmodat(
                root,
                path,
                Mode::from_raw_mode(entry.mode),
                AtFlags::empty(),
            )?;
        }
    }
    let listing = tree.list(|_| false)?;
    if index
        .files()
        .keys()
        .ne(listing.iter().map(|file| &file.path))
    {
        return Err(io::Error::other("the restored files differ from the saved list").into());
    }
    // Nothing has mapped these files, so they settle without writeback.
    let clock = SettleClock::read(tree)?;
    for ListedFile { path, stamp, .. } in listing {
        let file = index.get(&path).map(|file| IndexedFile {
            entry: file.entry.clone(),
            stamp,
            is_settled: clock.has_passed(&stamp),
        });
        index.set(path, file);
    }
    Ok(())
}
