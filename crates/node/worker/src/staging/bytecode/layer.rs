//! Lists the sources of a directory, and builds its compiled copy from the compiler's output. The
//! directory and the output are both untrusted, so no symlink is followed.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a failure keeps the same compilation from starting again.
const RETRY_AFTER: Duration = Duration::from_secs(3_600);
const TAG_BYTES_MAX: u64 = 64;
const BYTECODE_BYTES_MAX: u32 = 64 << 20;

/// The directory of one key. `layer/N` is the compiled copy of the Nth target, if it needs one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CacheEntry(pub PathBuf);

impl CacheEntry {
    pub(super) fn layer(&self) -> PathBuf {
        self.0.join("layer")
    }

    pub(super) fn copy_of(&self, target: usize) -> PathBuf {
        self.layer().join(target.to_string())
    }

    pub(super) fn failure_marker(&self) -> PathBuf {
        self.0.join("failed")
    }

    pub(super) fn is_due(&self) -> bool {
        let marker = self.failure_marker();
        !self.layer().exists()
            && (!marker.exists() || crate::staging::is_older(&marker, RETRY_AFTER))
    }
}

/// A module to compile.
#[derive(Debug)]
pub struct SourceFile {
    /// The index of its directory.
    pub target: usize,
    /// The path in that directory.
    pub path: PathBuf,
    /// The size in bytes.
    pub size: u64,
}

pub(super) fn is_real_dir(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|meta| meta.is_dir())
}

/// Calls `visit` with the relative path of each entry, parents first. It returns whether to descend.
fn walk(
    root: &Path,
    visit: &mut dyn FnMut(&Path, &fs::DirEntry) -> io::Result<bool>,
) -> io::Result<()> {
    let mut pending = vec![PathBuf::new()];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(root.join(&dir))? {
            let entry = entry?;
            let path = dir.join(entry.file_name());
            if visit(&path, &entry)? && entry.file_type()?.is_dir() {
                pending.push(path);
            }
        }
    }
    Ok(())
}

/// Lists the modules in `root`, except for test suites, which are large and rarely imported.
///
/// # Errors
/// Fails if a directory cannot be read.
pub fn list_sources(root: &Path, target: usize) -> io::Result<Vec<SourceFile>> {
    let mut sources = Vec::new();
    walk(root, &mut |path, entry| {
        if path.extension().is_some_and(|it| it == "py") && entry.file_type()?.is_file() {
            let (path, size) = (path.to_owned(), entry.metadata()?.len());
            sources.push(SourceFile { target, path, size });
        }
        // Outside the standard library, `test` is a library, such as `django.test`.
        let is_standard = path.starts_with("lib") && path.iter().count() == 3;
        Ok(!(path.ends_with("tests") || is_standard && path.ends_with("test")))
    })?;
    Ok(sources)
}

/// Writes `into/N` for each of the `roots` that `output` has bytecode for, and syncs the new files.
/// A truncated output keeps its complete records.
///
/// # Errors
/// Returns `InvalidData` for a malformed output, or another I/O error.
pub fn build_copies(
    roots: &[&Path],
    sources: &[SourceFile],
    mut output: impl BufRead,
    into: &Path,
) -> io::Result<()> {
    let tag = read_tag(&mut output)?;
    create_readable_dir(into)?;
    let (mut written, mut next, mut bytecode) = (Vec::new(), 0, Vec::new());
    while let Some(index) = read_record(&mut output, &mut bytecode)? {
        let source = sources.get(index).filter(|_| index >= next);
        let source = source.ok_or(io::ErrorKind::InvalidData)?;
        next = index + 1;
        let copy = into.join(source.target.to_string());
        if !copy.exists() {
            mirror(roots[source.target], &copy, &mut written)?;
        }
        written.extend(write_cache(&copy.join(&source.path), &tag, &bytecode)?);
    }
    // After a power loss, Python would fail on a truncated cache instead of compiling the source.
    prism_fs::sync_batch(&written)
}

fn read_tag(output: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    output.take(TAG_BYTES_MAX).read_line(&mut line)?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let tag = line.strip_suffix('\n');
    let tag = tag.filter(|tag| !tag.is_empty() && tag.chars().all(is_allowed));
    Ok(tag.ok_or(io::ErrorKind::InvalidData)?.to_owned())
}

/// Returns the index of the record's source, or `None` at the end of the complete records.
fn read_record(output: &mut impl Read, bytecode: &mut Vec<u8>) -> io::Result<Option<usize>> {
    let mut header = [[0; 4]; 2];
    match output.read_exact(header.as_flattened_mut()) {
        Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    let [index, length] = header.map(u32::from_le_bytes);
    if length > BYTECODE_BYTES_MAX {
        return Ok(None);
    }
    bytecode.clear();
    output.take(length.into()).read_to_end(bytecode)?;
    Ok((bytecode.len() == length as usize).then_some(index as usize))
}

fn create_readable_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}

/// Recreates a directory with hard links. Files that it must copy are added to `copied`.
fn mirror(root: &Path, copy: &Path, copied: &mut Vec<PathBuf>) -> io::Result<()> {
    create_readable_dir(copy)?;
    walk(root, &mut |path, entry| {
        let (from, to, kind) = (entry.path(), copy.join(path), entry.file_type()?);
        if kind.is_dir() {
            create_readable_dir(&to)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
        } else if fs::hard_link(&from, &to).is_err() {
            fs::copy(from, &to)?;
            // Bytecode is valid only for its source's modification time.
            File::open(&to)?.set_modified(entry.metadata()?.modified()?)?;
            copied.push(to);
        }
        Ok(true)
    })
}

/// Returns the new file, or `None` if something else occupies its path.
fn write_cache(source: &Path, tag: &str, bytecode: &[u8]) -> io::Result<Option<PathBuf>> {
    use io::ErrorKind::{AlreadyExists, InvalidFilename};
    let dir = source.with_file_name("__pycache__");
    let mut name = source.file_stem().unwrap_or_default().to_owned();
    name.push(format!(".{tag}.pyc"));
    let path = dir.join(name);
    let create = || {
        if !is_real_dir(&dir) {
            create_readable_dir(&dir)?;
        }
        // An outdated cache is a hard link to the upload, which must not change.
        let _ = fs::remove_file(&path);
        File::create_new(&path)
    };
    let mut file = match create() {
        Err(e) if matches!(e.kind(), AlreadyExists | InvalidFilename) => return Ok(None),
        other => other?,
    };
    file.write_all(bytecode)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    Ok(Some(path))
}
