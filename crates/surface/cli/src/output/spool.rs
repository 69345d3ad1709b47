//! Buffers output on disk until its attempt is known to be the last, or until earlier tasks have been
//! printed.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;

use crate::dirs;
use crate::exit::Failure;

/// A file that goes with this process.
pub fn unnamed_file() -> Result<File, Failure> {
    let place = dirs::state().unwrap_or_else(std::env::temp_dir);
    let path = place.join(format!("output-{}", std::process::id()));
    let made = dirs::create_private(&place).and_then(|()| {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(true);
        options.mode(0o600).open(&path)
    });
    let made = made.and_then(|file| std::fs::remove_file(&path).map(|()| file));
    made.map_err(|e| {
        Failure::file(format!(
            "cannot buffer the output in {}: {e}",
            path.display()
        ))
    })
}

/// Adds a piece; an empty one begins another attempt, and the file anew.
pub fn write(file: &mut File, piece: &[u8]) -> io::Result<()> {
    match piece.is_empty() {
        true => file.set_len(0).and_then(|()| file.rewind()),
        false => file.write_all(piece),
    }
}
