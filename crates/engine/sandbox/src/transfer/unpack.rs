//! Unpacks an untrusted tar stream. Paths cannot escape the destination, and each file appears
//! atomically.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{self as at, AtFlags, FileType, Mode, OFlags, Timespec};
use tar::{Archive, Entry, EntryType};

use super::place::{StagedPath, descend};
use super::times;
use super::{CopySummary, FAILED, LEFT_OUT, SEVERAL, TORN, about};

/// Where an archive goes.
#[derive(Debug)]
pub struct Target {
    /// A folder that is there, or a path that ends with `/`, takes all in. Any other is the new name of the one thing in the archive.
    pub path: PathBuf,
    /// Most bytes to add.
    pub room: u64,
    /// Whether what is new belongs to the owner of its folder.
    pub inherits_owner: bool,
    /// Whether a single directory becomes a missing `path` even if that ends with `/`, as with `cp -r`.
    pub renames_directory: bool,
}

/// Unpacks an archive, up to its mark of the end.
///
/// # Errors
/// When it breaks off or something cannot be written; the files before stay.
pub fn unpack(from: impl Read, target: Target) -> io::Result<CopySummary> {
    let mut archive = Archive::new(BufReader::with_capacity(256 << 10, NoEofReader(from)));
    let into = target.path.is_dir() || target.path.as_os_str().as_bytes().ends_with(b"/");
    let mut to = Unpacker {
        may_rename: target.renames_directory && !target.path.is_dir(),
        target,
        into,
        top: None,
        first: None,
        last: None,
        folders: Vec::new(),
        refused: BTreeSet::new(),
        copied: CopySummary::default(),
    };
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_pax_global_extensions() {
            to.hear(&mut entry)?;
            continue;
        }
        to.commit()?;
        if std::mem::take(&mut to.may_rename) && entry.header().entry_type().is_dir() {
            to.into = false;
        }
        let path = to.path_of(&entry.path()?)?;
        if to.is_refused(&path) {
            continue;
        }
        match to.entry(&mut entry, &path) {
            Err(e) if is_of_one(&e) && to.top.is_some() => {
                let why = about(&to.folder().join(&path), e).to_string();
                to.copied.clashes.push(why.clone());
                to.copied.failed.push(why);
                to.refused.insert(path);
            }
            done => done.map_err(|e| about(&to.folder().join(&path), e))?,
        }
    }
    to.commit()?;
    for (path, mode, time) in std::mem::take(&mut to.folders).iter().rev() {
        let place = to.place(path)?;
        place.date(*time);
        let _not_on_every_file_system = place
            .folder()?
            .set_permissions(Permissions::from_mode(*mode));
    }
    Ok(to.copied)
}

/// A stream whose end is an error: an archive has its own mark before that.
struct NoEofReader<R>(R);

impl<R: Read> Read for NoEofReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the tar archive is truncated",
            )),
            read => Ok(read),
        }
    }
}

struct Unpacker {
    target: Target,
    into: bool,
    /// Whether the next entry takes the name of the target if it is a directory.
    may_rename: bool,
    top: Option<OwnedFd>,
    /// What the one thing is called in the archive, if it gets a new name.
    first: Option<OsString>,
    /// The file before, with its path and size: the sender may still take it back.
    last: Option<(StagedPath, PathBuf, u64)>,
    /// New and read-only ones, which get their modes and times when they are full.
    folders: Vec<(PathBuf, u32, Timespec)>,
    /// What did not arrive: a second name for it would be one of nothing, or of its old version.
    refused: BTreeSet<PathBuf>,
    copied: CopySummary,
}

impl Unpacker {
    fn hear(&mut self, entry: &mut impl Read) -> io::Result<()> {
        let mut record = Vec::new();
        entry.take(16 << 10).read_to_end(&mut record)?;
        let record = String::from_utf8_lossy(&record);
        let said = record
            .split_once(" comment=")
            .map_or("", |(_, said)| said.trim_end());
        if let Some(why) = said.strip_prefix(TORN) {
            self.refused
                .extend(self.last.take().map(|(_, path, _)| path));
            self.copied.failed.push(why.to_owned());
        }
        self.copied
            .failed
            .extend(said.strip_prefix(FAILED).map(str::to_owned));
        self.copied
            .left_out
            .extend(said.strip_prefix(LEFT_OUT).map(str::to_owned));
        self.may_rename &= said != SEVERAL;
        self.into |= said == SEVERAL && self.top.is_none();
        Ok(())
    }

    fn is_refused(&self, path: &Path) -> bool {
        !self.refused.is_empty() && path.ancestors().any(|top| self.refused.contains(top))
    }

    /// Makes room for a folder, and opens one that is read-only until it is full. Answers whether it is there already.
    fn prepare_folder(
        &mut self,
        place: &StagedPath,
        path: &Path,
        (wanted, time): (u32, Timespec),
    ) -> io::Result<bool> {
        let Some(before) = place.stat() else {
            return Ok(false);
        };
        let mode = before.st_mode & 0o7777;
        match FileType::from_raw_mode(before.st_mode) {
            FileType::Directory => {
                let open =
                    |folder: File| folder.set_permissions(Permissions::from_mode(mode | 0o200));
                // The target itself, and one that all share as `/tmp`, stay as they are.
                let stays = path.as_os_str().is_empty() || mode & 0o1000 != 0;
                let after = if stays {
                    mode
                } else {
                    mode & 0o6000 | wanted & 0o1777
                };
                if (!stays || mode & 0o200 == 0) && place.folder().and_then(open).is_ok() {
                    self.folders.push((path.to_owned(), after, time));
                }
                Ok(true)
            }
            FileType::Symlink => {
                at::unlinkat(&place.dir, &place.name, AtFlags::empty())?;
                Ok(false)
            }
            _ => Err(taken("a file")),
        }
    }

    fn commit(&mut self) -> io::Result<()> {
        if let Some((place, path, size)) = self.last.take() {
            place
                .commit()
                .map_err(|e| about(&self.folder().join(path), e))?;
            self.copied.files += 1;
            self.copied.bytes += size;
        }
        Ok(())
    }

    /// The folder that paths are beneath.
    fn folder(&self) -> &Path {
        let parent = self
            .target
            .path
            .parent()
            .filter(|p| !p.as_os_str().is_empty());
        match self.into {
            true => &self.target.path,
            false => parent.unwrap_or(Path::new(".")),
        }
    }

    fn path_of(&mut self, written: &Path) -> io::Result<PathBuf> {
        let refuse = |why| Err(about(written, io::Error::other(why)));
        let mut names = Vec::new();
        for part in written.components() {
            match part {
                Component::Normal(name) => names.push(name),
                Component::CurDir => {}
                _ => return refuse("this archive path points outside the destination"),
            }
        }
        self.into |= names.is_empty() && self.top.is_none();
        if !self.into {
            match (names.first_mut(), self.target.path.file_name()) {
                (Some(name), Some(new))
                    if self.first.get_or_insert_with(|| (*name).to_owned()) == name =>
                {
                    *name = new
                }
                _ => {
                    return refuse(
                        "the archive has more than one top-level entry; end the destination with /",
                    );
                }
            }
        }
        Ok(names.iter().collect())
    }

    fn place(&mut self, path: &Path) -> io::Result<StagedPath> {
        let top = match self.top.take() {
            Some(top) => top,
            None => {
                let folder = std::path::absolute(self.folder())?;
                let there = folder
                    .ancestors()
                    .find(|dir| dir.exists())
                    .unwrap_or(&folder);
                let top = at::open(
                    there,
                    OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
                    Mode::empty(),
                )?;
                descend(
                    top,
                    folder.strip_prefix(there).map_err(io::Error::other)?,
                    self.target.inherits_owner,
                )?
            }
        };
        StagedPath::of(self.top.insert(top), path, self.target.inherits_owner)
    }

    /// Counts a file of this size in place of what was there.
    fn take_room(&mut self, size: u64, before: Option<at::Stat>) -> io::Result<()> {
        let freed = before.map_or(0, |stat| u64::try_from(stat.st_blocks).unwrap_or(0) * 512);
        let room = self.target.room.saturating_add(freed).checked_sub(size);
        self.target.room = room.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::FileTooLarge,
                "not enough space on the sandbox's disk",
            )
        })?;
        Ok(())
    }

    fn entry(&mut self, entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
        let (mode, mut time) = (entry.header().mode()?, times::modified(entry)?);
        let mut place = self.place(path)?;
        let before = place.stat();
        let kind = before.map(|stat| FileType::from_raw_mode(stat.st_mode));
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        match entry.header().entry_type() {
            EntryType::Directory if self.prepare_folder(&place, path, (mode, time))? => {
                return Ok(());
            }
            EntryType::Directory => {
                at::mkdirat(
                    &place.dir,
                    &place.name,
                    Mode::RWXU | Mode::from_raw_mode(mode & 0o777),
                )?;
                self.folders.push((path.to_owned(), mode & 0o1777, time));
            }
            _ if !matches!(kind, None | Some(FileType::RegularFile | FileType::Symlink)) => {
                return Err(taken("a directory, device or pipe"));
            }
            EntryType::Symlink => place.make(|dir, name| at::symlinkat(&link, dir, name))?,
            EntryType::Link => {
                let first = self.path_of(&link)?;
                if self.is_refused(&first) {
                    let why = format!(
                        "it is a hard link to {}, which was not copied",
                        first.display()
                    );
                    return Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
                }
                let first = self.place(&first)?;
                place.make(|dir, name| {
                    at::linkat(&first.dir, &first.name, dir, name, AtFlags::empty())
                })?;
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                self.take_room(entry.size(), before)?;
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
                let mut file = File::from(
                    place
                        .make(|dir, name| at::openat(dir, name, flags, Mode::RUSR | Mode::WUSR))?,
                );
                fill(entry, &mut file)?;
                if let Some(old) = &before {
                    time = times::replacing((&place.dir, &place.name), old, &mut file, time);
                }
                let _not_on_every_file_system =
                    file.set_permissions(Permissions::from_mode(mode & 0o777));
            }
            _ => {
                self.copied.left_out.push(path.display().to_string());
                return Ok(());
            }
        }
        let folder = || {
            at::fstat(&place.dir)
                .ok()
                .filter(|_| self.target.inherits_owner)
        };
        if let Some(other) = before.or_else(folder) {
            place.own_like(&other);
        }
        place.date(time);
        if !entry.header().entry_type().is_dir() {
            self.last = Some((place, path.to_owned(), entry.size()));
        }
        Ok(())
    }
}

/// Whether what follows may still be copied.
fn is_of_one(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::AlreadyExists
            | io::ErrorKind::FileTooLarge
            | io::ErrorKind::PermissionDenied
    )
}

fn taken(by: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::AlreadyExists,
        format!("{by} with that name already exists"),
    )
}

/// Long runs of zeroes become holes.
fn fill(from: &mut impl Read, file: &mut File) -> io::Result<()> {
    const PIECE: u32 = 128 << 10;
    let mut piece = Vec::new();
    while from.take(PIECE.into()).read_to_end(&mut piece)? > 0 {
        if piece.len() == PIECE as usize && piece.iter().all(|byte| *byte == 0) {
            let end = file.seek(io::SeekFrom::Current(PIECE.into()))?;
            file.set_len(end)?;
        } else {
            file.write_all(&piece)?;
        }
        piece.clear();
    }
    Ok(())
}
