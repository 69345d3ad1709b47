//! Packs files into a tar stream.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::{self, BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

use super::{CopySummary, FAILED, FixedSizeReader, LEFT_OUT, SEVERAL, TORN, about};

/// Writes an archive that has each source under its last name; for `folder/.`, what is in the folder. A source that is a link is
/// followed, links beneath it are not. What cannot be read is named in the answer, and the rest is still sent.
///
/// # Errors
/// When `to` takes no more.
pub fn pack(sources: &[PathBuf], to: impl Write) -> io::Result<CopySummary> {
    let mut packer = Packer {
        archive: Builder::new(BufWriter::with_capacity(256 << 10, to)),
        copied: CopySummary::default(),
        linked: BTreeMap::new(),
    };
    if sources.len() > 1 {
        packer.say(SEVERAL)?;
    }
    let (mut names, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for source in sources.iter().filter(|source| seen.insert(*source)) {
        let whole = !source.as_os_str().as_bytes().ends_with(b"/.");
        let name = source.file_name().filter(|_| whole);
        let meta = match name.is_none_or(|name| names.insert(name)) {
            true => fs::metadata(source),
            false => Err(io::Error::other("another source has the same name")),
        };
        match meta {
            Ok(meta) => packer.tree(source, Path::new(name.unwrap_or(".".as_ref())), &meta)?,
            Err(e) => packer.fail(FAILED, source, e)?,
        }
    }
    packer.archive.into_inner()?.flush()?;
    Ok(packer.copied)
}

struct Packer<W: Write> {
    archive: Builder<W>,
    copied: CopySummary,
    /// The first name of each file that has several.
    linked: BTreeMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    fn tree(&mut self, path: &Path, name: &Path, meta: &Metadata) -> io::Result<()> {
        let mut todo = Vec::new();
        self.entry(path, name, meta, &mut todo)?;
        while let Some((path, name)) = todo.pop() {
            match fs::symlink_metadata(&path) {
                Ok(meta) => self.entry(&path, &name, &meta, &mut todo)?,
                Err(e) => self.unreadable(&path, e)?,
            }
        }
        Ok(())
    }

    fn entry(
        &mut self,
        path: &Path,
        name: &Path,
        meta: &Metadata,
        todo: &mut Vec<(PathBuf, PathBuf)>,
    ) -> io::Result<()> {
        if meta.is_file() {
            self.file(path, name)
        } else if meta.is_dir() {
            let names = fs::read_dir(path).and_then(|all| {
                all.map(|entry| Ok(entry?.file_name()))
                    .collect::<io::Result<BTreeSet<_>>>()
            });
            match names {
                Ok(names) => todo.extend(names.iter().rev().map(|n| (path.join(n), name.join(n)))),
                Err(e) => return self.unreadable(path, e),
            }
            self.archive
                .append_data(&mut header(EntryType::Directory, meta), name, io::empty())
        } else if meta.is_symlink() {
            match fs::read_link(path) {
                Ok(target) => self.link(header(EntryType::Symlink, meta), name, &target),
                Err(e) => self.unreadable(path, e),
            }
        } else {
            self.copied.left_out.push(path.display().to_string());
            self.say(&format!("{LEFT_OUT}{}", path.display()))
        }
    }

    fn link(&mut self, mut header: Header, name: &Path, target: &Path) -> io::Result<()> {
        self.copied.files += 1;
        // As it is written, where that fits: the other way tidies it.
        match header.set_link_name_literal(target.as_os_str().as_bytes()) {
            Ok(()) => self.archive.append_data(&mut header, name, io::empty()),
            Err(_) => self.archive.append_link(&mut header, name, target),
        }
    }

    fn file(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let mut file = match FixedSizeReader::open(path, 0) {
            Ok(file) => file,
            Err(e) => return self.unreadable(path, e),
        };
        let meta = file.meta.clone();
        let shared = (meta.nlink() > 1).then(|| (meta.dev(), meta.ino()));
        if let Some(first) = shared.and_then(|inode| self.linked.get(&inode).cloned()) {
            return self.link(header(EntryType::Link, &meta), name, &first);
        }
        // A header has whole seconds, and `make` tells apart what lies within one.
        if meta.mtime() >= 0 && meta.mtime_nsec() > 0 {
            let time = format!("{}.{:09}", meta.mtime(), meta.mtime_nsec());
            self.record((EntryType::XHeader, "PaxHeader"), "mtime", &time)?;
        }
        self.archive
            .append_data(&mut header(EntryType::Regular, &meta), name, &mut file)?;
        if let Err(e) = file.check() {
            return self.fail(TORN, path, e);
        }
        self.linked
            .extend(shared.map(|inode| (inode, name.to_owned())));
        self.copied.files += 1;
        self.copied.bytes += meta.len();
        Ok(())
    }

    /// What has gone since its folder was listed is simply not there.
    fn unreadable(&mut self, path: &Path, e: io::Error) -> io::Result<()> {
        match e.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => self.fail(FAILED, path, e),
        }
    }

    fn fail(&mut self, how: &str, path: &Path, e: io::Error) -> io::Result<()> {
        let why = about(path, e).to_string();
        self.say(&format!("{how}{why}"))?;
        self.copied.failed.push(why);
        Ok(())
    }

    fn say(&mut self, comment: &str) -> io::Result<()> {
        let global = (EntryType::XGlobalHeader, "pax_global_header");
        self.record(global, "comment", comment)
    }

    fn record(
        &mut self,
        (kind, name): (EntryType, &str),
        key: &str,
        value: &str,
    ) -> io::Result<()> {
        let rest = format!(" {key}={value}\n");
        // A record begins with its length, those digits included.
        let digits = |n: usize| n.to_string().len();
        let length = rest.len() + digits(rest.len() + digits(rest.len()));
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_size(length as u64);
        self.archive
            .append_data(&mut header, name, format!("{length}{rest}").as_bytes())
    }
}

fn header(kind: EntryType, meta: &Metadata) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(if kind.is_file() { meta.len() } else { 0 });
    header.set_mode(meta.mode() & 0o1777);
    header.set_mtime(u64::try_from(meta.mtime()).unwrap_or(0));
    header.set_uid(0);
    header.set_gid(0);
    header
}
