//! Counts the data in a directory's files.
//!
//! The Raft log and the database allocate space ahead of their writes, so neither the size of a
//! file nor its allocated blocks show a small growth.

use std::fs::File;
use std::io::ErrorKind::{NotFound, PermissionDenied};
use std::io::{self, BufRead, BufReader};
use std::path::Path;

const SECTOR_BYTES: usize = 512;

/// The bytes of all sectors that are not zero. Skips the files that the server removes meanwhile,
/// and those of a sandbox's own user.
pub fn written_bytes(path: &Path) -> io::Result<u64> {
    let count = || {
        let kind = path.symlink_metadata()?.file_type();
        if kind.is_dir() {
            let entries = path.read_dir()?;
            entries.map(|entry| written_bytes(&entry?.path())).sum()
        } else if kind.is_file() {
            written_to_file(File::open(path)?)
        } else {
            Ok(0)
        }
    };
    match count() {
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => Ok(0),
        counted => counted,
    }
}

fn written_to_file(file: File) -> io::Result<u64> {
    let (mut reader, mut written) = (BufReader::with_capacity(1 << 18, file), 0);
    loop {
        let buffer = reader.fill_buf()?;
        let length = buffer.len();
        if length == 0 {
            return Ok(written);
        }
        let sectors = buffer.chunks(SECTOR_BYTES);
        let used = sectors.filter(|sector| **sector != [0; SECTOR_BYTES][..sector.len()]);
        written += used.map(|sector| sector.len() as u64).sum::<u64>();
        reader.consume(length);
    }
}
