//! Compares, installs and removes one entry of a synced tree.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use prism_content::{private_dir, sha256_of};
use rustix::fs::{AtFlags, CWD, OFlags, readlinkat, renameat, unlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::ContentOpener;
use crate::staging::ownership::FileOwner;
use crate::staging::volume_files::{EntryLocation, LockedVolume, if_present, recreate};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SyncedEntry {
    Directory,
    File {
        sha256: String,
        size: u64,
        executable: bool,
    },
    Link(String),
}

fn with_executable(mode: u32, executable: bool) -> u32 {
    (mode & 0o666) | if executable { (mode & 0o444) >> 2 } else { 0 }
}

impl SyncedEntry {
    pub(super) fn is_directory(&self) -> bool {
        *self == Self::Directory
    }

    /// Whether the volume has this type and content. An unreadable file counts as modified.
    fn matches(&self, at: &EntryLocation<'_>) -> io::Result<bool> {
        let Some(meta) = at.metadata()? else {
            return Ok(false);
        };
        Ok(match self {
            Self::Directory => meta.is_dir(),
            Self::Link(target) => {
                meta.is_symlink()
                    && readlinkat(&at.parent, at.name, Vec::new())?.as_bytes() == target.as_bytes()
            }
            Self::File { size, .. } if !meta.is_file() || meta.len() != *size => false,
            Self::File { sha256, size, .. } => match at.open(OFlags::RDONLY) {
                Err(e) if e.kind() == ErrorKind::PermissionDenied => false,
                file => sha256_of(file?.take(*size))?.0 == *sha256,
            },
        })
    }

    /// Like [`Self::matches`], but also compares the executable bit.
    pub(super) fn is_installed(&self, at: &EntryLocation<'_>) -> io::Result<bool> {
        let found = at.metadata()?.is_some_and(|meta| meta.mode() & 0o100 != 0);
        match self {
            Self::File { executable, .. } if *executable != found => Ok(false),
            _ => self.matches(at),
        }
    }

    pub(super) fn remove_unmodified(&self, volume: &LockedVolume, path: &str) -> io::Result<()> {
        let Some(at) = volume.find(path)? else {
            return Ok(());
        };
        if !self.matches(&at)? {
            return Ok(());
        }
        let flags = if self.is_directory() {
            AtFlags::REMOVEDIR
        } else {
            AtFlags::empty()
        };
        match unlinkat(&at.parent, at.name, flags) {
            Ok(()) | Err(Errno::NOTEMPTY | Errno::EXIST | Errno::NOENT) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    /// Applies the change from `old`, the entry of the last synced tree.
    pub(super) fn install(
        &self,
        volume: &LockedVolume,
        path: &str,
        old: Option<&Self>,
        open: ContentOpener<'_>,
    ) -> io::Result<()> {
        let at = volume.create_parents(path)?;
        let (existing, new) = (at.metadata()?, volume.dir.join("new-file"));
        let regular = existing.as_ref().filter(|meta| meta.is_file());
        match (self, old) {
            (Self::Directory, _) => return volume.create_directory(&at),
            (
                Self::File {
                    sha256, executable, ..
                },
                Some(Self::File { sha256: before, .. }),
            ) if sha256 == before => {
                let Some(meta) = regular else {
                    return Ok(());
                };
                let mode = Permissions::from_mode(with_executable(meta.mode(), *executable));
                return at.open(OFlags::RDONLY)?.set_permissions(mode);
            }
            (
                Self::File {
                    sha256, executable, ..
                },
                _,
            ) => {
                let mut file = recreate(&new)?;
                io::copy(&mut open(sha256)?, &mut file)?;
                let (owner, mode) = match regular {
                    Some(meta) => (FileOwner::of_file(meta), meta.mode()),
                    None => (volume.owner_at(&at)?, 0o644),
                };
                owner.apply(&file, with_executable(mode, *executable))?;
                // Added files can wait for the final flush, since a power loss destroys nothing.
                if existing.is_some() {
                    file.sync_all()?;
                }
            }
            (Self::Link(target), _) => {
                if_present(fs::remove_file(&new))?;
                symlink(target, &new)?;
            }
        }
        match existing {
            // Only an empty directory gives way.
            Some(meta) if meta.is_dir() => unlinkat(&at.parent, at.name, AtFlags::REMOVEDIR)?,
            Some(_) if !old.unwrap_or(self).matches(&at)? => set_aside(volume, path, &at)?,
            _ => {}
        }
        at.replace_with(&new)
    }
}

fn set_aside(volume: &LockedVolume, path: &str, at: &EntryLocation<'_>) -> io::Result<()> {
    let dir = volume.dir.join("replaced");
    private_dir(&dir)?;
    let saved = dir.join(sha256_of(path.as_bytes())?.0);
    renameat(&at.parent, at.name, CWD, &saved)?;
    let note = (path.to_owned(), saved.display().to_string());
    volume.replaced.borrow_mut().push(note);
    Ok(())
}
