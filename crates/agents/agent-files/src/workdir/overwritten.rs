//! Keeps the saved version of a file that setup code overwrites after a restore. The write may be a
//! replay or new input for the next step. The host cannot tell which, so it keeps both versions.

use std::fs;
use std::path::Path;

use prism_agent_blobs::{EntryKind, Manifest, WORKDIR_CHANGES};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, chmodat, fstat, renameat};
use rustix::io::Errno;

use crate::BlobClient;
use crate::error::Result;
use crate::restore::write_files;
use crate::scan::{DirectoryTree, FileStamp, below, parent, read_chunks};
use crate::selection::FileSelection;

pub(crate) const SUFFIX: &str = ".before-replay";
/// Beside the agent's directory. Files are named after their positions in the manifest.
const DOWNLOADS: &str = "overwritten";

/// Returns the positions of the files that no longer begin with their saved content.
pub(crate) fn find(selection: &FileSelection, manifest: &Manifest) -> Result<Vec<usize>> {
    let mut positions = Vec::new();
    let Some(tree) = selection.open_workdir()? else {
        return Ok(positions);
    };
    for (at, entry) in manifest.entries.iter().enumerate() {
        if let EntryKind::File(content) = &entry.kind
            && let Some(path) = below(WORKDIR_CHANGES, &entry.path)
            && !selection.workdir.deferred.staged.contains(path)
            && let Some(file) = tree.find(path, OFlags::PATH | OFlags::NOFOLLOW)?
        {
            let stamp = FileStamp::new(&fstat(file)?);
            if stamp.file_type() == FileType::RegularFile
                && (stamp.size, stamp.modified) != (content.size, entry.modified)
                && (stamp.size < content.size
                    || read_chunks(&tree.open_file(path, &stamp)?, content.size, |_, _| Ok(()))?
                        != *content)
            {
                positions.push(at);
            }
        }
    }
    Ok(positions)
}

pub(crate) fn download(
    directory: &Path,
    manifest: &Manifest,
    positions: &[usize],
    blobs: &BlobClient,
) -> Result<()> {
    let (downloads, mut wanted) = (directory.with_file_name(DOWNLOADS), Manifest::default());
    for at in positions {
        let mut entry = manifest.entries[*at].clone();
        entry.path = at.to_string().into_bytes();
        wanted.entries.push(entry);
    }
    _ = fs::remove_dir_all(&downloads);
    fs::create_dir(&downloads)?;
    write_files(&DirectoryTree::open(&downloads)?, &wanted, blobs)
}

/// Moves the downloaded files next to the ones that replaced them.
pub(crate) fn keep(
    directory: &Path,
    selection: &mut FileSelection,
    manifest: &Manifest,
) -> Result<()> {
    let Some(tree) = selection.open_workdir()? else {
        return Ok(());
    };
    let downloads = DirectoryTree::open(&directory.with_file_name(DOWNLOADS))?;
    for (at, entry) in manifest.entries.iter().enumerate() {
        let source = at.to_string();
        if let Some(path) = below(WORKDIR_CHANGES, &entry.path)
            && downloads.find(source.as_bytes(), OFlags::PATH)?.is_some()
        {
            let copy = [path, SUFFIX.as_bytes()].concat();
            let target = tree.open_at(parent(path), OFlags::DIRECTORY)?;
            let name = below(parent(path), &copy).unwrap_or(&copy);
            chmodat(
                &downloads.0,
                &source,
                Mode::from_raw_mode(entry.mode),
                AtFlags::empty(),
            )?;
            match renameat(&downloads.0, &source, target, name) {
                Err(Errno::NAMETOOLONG | Errno::ISDIR) => continue,
                result => result?,
            }
            selection.workdir.attribute_to_step(copy);
        }
    }
    Ok(())
}
