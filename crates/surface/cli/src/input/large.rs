//! Spools large standard input to disk for a local run, since every attempt reads all of it. Regular files
//! are copied too, because they may be rotated or modified during the run.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use prism_fs::{FileLock, open_lock_file};
use sha2::{Digest, Sha256};

use crate::dirs;
use crate::output::{CliOutput, human};

/// From this size on people are told where it goes: it may have no end.
const TOLD_AT: u64 = 1 << 30;
/// Bytes that are copied at once.
const PIECE: u64 = 1 << 20;
/// The copy of this process, with a shared lock against its removal.
static HELD: OnceLock<File> = OnceLock::new();

/// Copies it, and answers where to: a path that tells its content from any other. The error follows the words "standard input".
pub(super) fn spooled(input: impl Read, out: &CliOutput) -> Result<String, String> {
    let folder = folder().ok_or("cannot be stored: set XDG_STATE_HOME")?;
    remove_spooled();
    spool(input, &folder, out).map_err(|e| format!("cannot be stored in {}: {e}", folder.display()))
}

fn folder() -> Option<PathBuf> {
    Some(dirs::state()?.join("input"))
}

/// Held while copies are named or removed.
fn lock(folder: &Path) -> io::Result<FileLock> {
    FileLock::acquire(open_lock_file(&folder.with_extension("lock"))?)
}

fn spool(input: impl Read, folder: &Path, out: &CliOutput) -> io::Result<String> {
    dirs::create_private(folder)?;
    let part = folder.join(format!(
        "part-{}-{}",
        std::process::id(),
        crate::server::now().0
    ));
    let mut file = {
        let _turn = lock(folder)?;
        let file = File::create_new(&part)?;
        file.lock().map(|()| file)?
    };
    let digest = copy(input, &mut file, folder, out)?;
    // By its content, so that the same command goes on with the same run.
    let path = folder.join(digest);
    let _turn = lock(folder)?;
    drop(file);
    match path.exists() {
        true => std::fs::remove_file(part)?,
        false => std::fs::rename(part, &path)?,
    }
    let held = File::open(&path)?;
    HELD.get_or_init(|| held).lock_shared()?;
    Ok(path.canonicalize()?.display().to_string())
}

/// Answers the digest.
fn copy(
    mut input: impl Read,
    file: &mut File,
    folder: &Path,
    out: &CliOutput,
) -> io::Result<String> {
    let most = prism_daemon::Disk::of(folder).map_or(0, |disk| disk.bytes.free / 2);
    let (mut hash, mut piece, mut size) = (Sha256::new(), Vec::new(), 0);
    while input.by_ref().take(PIECE).read_to_end(&mut piece)? > 0 {
        size += piece.len() as u64;
        if size > most {
            let why = format!(
                "it is larger than {}, half of the free disk space",
                human::size(most)
            );
            return Err(io::Error::other(why));
        }
        if size == TOLD_AT {
            out.note(&format!(
                "copying standard input to {}; tasks start when the input ends",
                folder.display()
            ));
        }
        hash.update(&piece);
        file.write_all(&piece)?;
        piece.clear();
    }
    Ok(hex::encode(hash.finalize()))
}

/// Removes the copy of this process, and those of processes that were killed.
pub fn remove_spooled() {
    let Some(folder) = folder().filter(|folder| folder.exists()) else {
        return;
    };
    let Ok(_turn) = lock(&folder) else { return };
    let _else_it_stays = HELD.get().map(File::unlock);
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let file = File::options().write(true).open(entry.path());
        if file.is_ok_and(|file| file.try_lock().is_ok()) {
            let _the_next_run_tries_again = std::fs::remove_file(entry.path());
        }
    }
}
