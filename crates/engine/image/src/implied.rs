//! Handles directories that a layer uses but does not list, such as `var/tmp` for `var/tmp/x`. They
//! would hide a lower layer's mode and owner. Layers are shared, so an extra top layer restores
//! that metadata. Requires the store lock.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};

use super::error::ImageError;
use super::layer;
use super::metadata::{self, is_opaque};
use super::path::split;
use super::stream::hex;

/// Changes when the same layers are to give another result.
const VERSION: &str = "directories 1";
/// An unpacked owner is one of these, wherever the files were moved since.
pub(super) const ID_BITS: u32 = 0xffff;

/// Paths within a layer, without a `/` before them.
type Paths = BTreeSet<Vec<u8>>;

/// Keeps beside a layer's files which directories it only implies.
pub(super) fn write(work: &Path, implied: &[Vec<u8>]) -> io::Result<()> {
    let mut bytes = implied.join(&0);
    if !implied.is_empty() {
        bytes.push(0);
    }
    fs::write(work.join("implied"), bytes)
}

/// Whether it is known of a stored layer. Versions before this one did not keep it.
pub(super) fn is_known(published: &Path) -> bool {
    published.join("implied").is_file()
}

/// Adds that to a layer that is stored without it, from a copy that was unpacked anew: somebody may be using the layer.
pub(super) fn complete(work: &Path, published: &Path) -> Result<(), ImageError> {
    let to = published.join("implied");
    File::open(work.join("implied"))
        .and_then(|file| file.sync_all())
        .and_then(|()| fs::rename(work.join("implied"), &to))
        .map_err(|error| ImageError::store("cannot write", &to, error))
}

fn read(store: &Path, diff: &str) -> Result<Paths, ImageError> {
    let path = store.join("layers").join(diff).join("implied");
    let bytes = fs::read(&path).map_err(|error| ImageError::store("cannot read", &path, error))?;
    let paths = bytes
        .split(|byte| *byte == 0)
        .filter(|path| !path.is_empty());
    Ok(paths.map(<[u8]>::to_vec).collect())
}

/// The layer that goes on top of these (topmost first), if they need one.
pub(super) fn correction(store: &Path, layers: &[String]) -> Result<Option<String>, ImageError> {
    let mut below = Vec::with_capacity(layers.len());
    for diff in layers {
        below.push(LowerLayer {
            files: layer::directory(store, diff),
            implied: read(store, diff)?,
        });
    }
    let directories = shown(&below)?;
    let wrong: Paths = directories
        .iter()
        .filter(|(_, it)| it.is_wrong())
        .flat_map(|(path, _)| with_parents(path))
        .collect();
    if wrong.is_empty() {
        return Ok(None);
    }
    let name = hex(&Sha256::digest(
        [&[VERSION.to_owned()], layers].concat().join("\n"),
    ));
    let made: Vec<_> = wrong
        .iter()
        .filter_map(|path| Some((path, directories.get(path)?)))
        .map(|(path, it)| (path.as_slice(), below[it.described()].files.join(os(path))))
        .collect();
    layer::put(store, &name, |work| {
        write(work, &[])?;
        copy(&made, &work.join("fs"))
    })?;
    Ok(Some(name))
}

/// A layer, as far as it matters here.
struct LowerLayer {
    files: PathBuf,
    implied: Paths,
}

/// A directory as the overlay shows it.
struct MergedDirectory {
    /// The layers whose files are seen in it, topmost first.
    parts: Vec<usize>,
    /// The topmost layer that says something of the directory itself.
    source: Option<usize>,
}

impl MergedDirectory {
    fn is_wrong(&self) -> bool {
        self.source.is_some_and(|source| source != self.parts[0])
    }

    fn described(&self) -> usize {
        self.source.unwrap_or(self.parts[0])
    }
}

/// Every directory that some layer implies, and its parents, unless a layer above hides it.
fn shown(below: &[LowerLayer]) -> Result<BTreeMap<Vec<u8>, MergedDirectory>, ImageError> {
    let implied = below.iter().flat_map(|layer| &layer.implied);
    let wanted: Paths = implied.flat_map(|path| with_parents(path)).collect();
    let everywhere: Vec<usize> = (0..below.len()).collect();
    let mut all: BTreeMap<Vec<u8>, MergedDirectory> = BTreeMap::new();
    // A parent comes before what is in it.
    for path in wanted {
        let (parent, _) = split(&path);
        let within = match all.get(parent) {
            Some(parent) => &parent.parts,
            None if parent.is_empty() => &everywhere,
            None => continue,
        };
        let found = look(below, within, &path)?;
        if !found.parts.is_empty() {
            all.insert(path, found);
        }
    }
    Ok(all)
}

/// Looks for a directory in those layers that show in its parent.
fn look(
    below: &[LowerLayer],
    within: &[usize],
    path: &[u8],
) -> Result<MergedDirectory, ImageError> {
    let mut found = MergedDirectory {
        parts: Vec::new(),
        source: None,
    };
    let mut opaque = false;
    for number in within.iter().copied() {
        let layer = &below[number];
        let at = layer.files.join(os(path));
        let refuse = |error| ImageError::store("cannot stat", &at, error);
        match fs::symlink_metadata(&at) {
            Ok(meta) if meta.is_dir() => {}
            // Anything else hides what is below.
            Ok(_) => break,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            // An ordinary user cannot look into a directory that its owner may not enter.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => continue,
            Err(error) => return Err(refuse(error)),
        }
        if !opaque {
            found.parts.push(number);
        }
        if found.source.is_none() && !layer.implied.contains(path) {
            found.source = Some(number);
        }
        // It hides what the directory held below, and not what the directory was.
        opaque |= is_opaque(&at);
        if opaque && found.source.is_some() {
            break;
        }
    }
    Ok(found)
}

/// Makes directories like those beside their names, which are in order.
fn copy(made: &[(&[u8], PathBuf)], root: &Path) -> io::Result<()> {
    for (path, _) in made {
        fs::create_dir(root.join(os(path)))?;
    }
    // Backwards, so that a directory is closed only after everything inside it.
    for (path, like) in made.iter().rev() {
        let directory = File::open(root.join(os(path)))?;
        let like = File::open(like)?;
        let meta = like.metadata()?;
        metadata::copy_attributes(&like, &directory)?;
        if rustix::process::geteuid().is_root() {
            let (user, group) = (meta.uid() & ID_BITS, meta.gid() & ID_BITS);
            std::os::unix::fs::fchown(&directory, Some(user), Some(group))?;
        }
        directory.set_permissions(fs::Permissions::from_mode(meta.mode() & 0o7777))?;
        directory.set_modified(meta.modified()?)?;
    }
    Ok(())
}

/// A path and all above it but the root, whose mode is the sandbox's own.
fn with_parents(path: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let above = std::iter::successors(Some(path), |path| Some(split(path).0));
    above
        .take_while(|path| !path.is_empty())
        .map(<[u8]>::to_vec)
}

fn os(path: &[u8]) -> &OsStr {
    OsStr::from_bytes(path)
}
