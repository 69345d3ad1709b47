//! The data directory's format version, checked before anything else is read. Directories that predate the
//! version file are accepted.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::error::NodeError;

/// Follows the data format, so that earlier releases refuse the directory by name. Data formats 1
/// and 2 wrote 1, and data format 3 wrote 2.
const VERSION: u32 = prism_types::DATA_FORMAT;
/// The first word of the format file.
pub const NAME: &str = "prism-data";

/// What only servers keep in theirs.
pub const OF_SERVERS: &[&str] = &["add-context", "port", "stored", "token"];

/// The format file of a data directory.
pub fn path(data: &Path) -> std::path::PathBuf {
    data.join("format")
}

/// The number in a directory, if it has one.
///
/// # Errors
/// When it is of a newer version, damaged, or cannot be read.
pub fn read(data: &Path) -> Result<Option<u32>, NodeError> {
    let path = path(data);
    let failed = |e| NodeError::Directory(data.display().to_string(), e);
    let text = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let text = String::from_utf8_lossy(&text).into_owned();
    let number = text.strip_prefix(NAME).and_then(|rest| {
        let number = rest.strip_prefix(' ')?.strip_suffix('\n')?;
        number.parse::<u32>().ok().filter(|n| *n > 0)
    });
    match number {
        Some(newer) if newer > VERSION => Err(NodeError::Newer(format!(
            "{} specifies format {newer}, but this version of Prism reads up to {VERSION}; nothing was started or changed",
            path.display()
        ))),
        Some(known) => Ok(Some(known)),
        None => {
            let why = format!(
                "{} is damaged: it contains no format version",
                path.display()
            );
            Err(failed(io::Error::new(io::ErrorKind::InvalidData, why)))
        }
    }
}

/// A file, or a folder with something in it, of a name that a node uses, in a directory that no node has used.
fn of_somebody_else(data: &Path, more: &[&'static str]) -> Option<&'static str> {
    let signs = ["node.json", "store/format", "supervisor/supervisor.lock"];
    let was_used = signs.iter().any(|sign| data.join(sign).exists());
    let has_files = |name: &&str| {
        let mut entries = fs::read_dir(data.join(name))
            .into_iter()
            .flatten()
            .flatten();
        data.join(name).is_file() || entries.any(|entry| entry.file_name() != "lost+found")
    };
    let names = ["images", "network.json", "store", "supervisor", "worker"];
    names
        .iter()
        .chain(more)
        .copied()
        .find(has_files)
        .filter(|_| !was_used)
}

/// Checks a directory that is to be used from now on, and writes the version into one that has none.
///
/// # Errors
/// As of [`read`], when somebody else has something there under a name that nodes use or one of `more`, or when it cannot be written.
pub fn check(data: &Path, more: &[&'static str]) -> Result<(), NodeError> {
    if read(data)?.is_some() {
        return Ok(());
    }
    if let Some(name) = of_somebody_else(data, more) {
        return Err(NodeError::Foreign(format!(
            "{0} contains `{name}`, which Prism did not create and would overwrite; use a dedicated directory, such as {0}/prism",
            data.display()
        )));
    }
    write_version(data)
}

/// Makes earlier releases refuse the directory, whose journals they would report as damaged. Call it
/// with the directory locked, before the journals are opened.
pub fn raise(data: &Path) -> Result<(), NodeError> {
    match read(data)? {
        Some(VERSION) => Ok(()),
        _ => write_version(data),
    }
}

fn write_version(data: &Path) -> Result<(), NodeError> {
    let write = || {
        let temporary = data.join("format.tmp");
        let mut file = fs::File::create(&temporary)?;
        writeln!(file, "{NAME} {VERSION}")?;
        file.sync_all()?;
        fs::rename(&temporary, path(data))?;
        fs::File::open(data)?.sync_all()
    };
    write().map_err(|e| NodeError::Directory(data.display().to_string(), e))
}
