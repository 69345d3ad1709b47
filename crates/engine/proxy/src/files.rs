//! The files in the proxy's directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use prism_types::named;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) const CONTROL_SOCKET: &str = "proxy.sock";
/// Has a directory of its own, which a container can mount without seeing any key.
pub(crate) const JOIN_SOCKET: &str = "join/join.sock";
pub(crate) const JOIN_DIR: &str = "join";
pub(crate) const LOCK: &str = "proxy.lock";
pub(crate) const LOG: &str = "proxy.log";
pub(crate) const MEMBERS: &str = "members";
pub(crate) const TABLE: &str = "table";
pub(crate) const TICKET_KEY: &str = "ticket.key";

pub(crate) fn create_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Opens a private file for appending.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

/// Replaces a file atomically. Only a `durable` file survives a power failure.
pub(crate) fn save(path: &Path, value: &impl Serialize, durable: bool) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = open(&temporary)?;
    file.set_len(0)?;
    file.write_all(&named::append(value, Vec::new()).map_err(io::Error::other)?)?;
    if durable {
        file.sync_data()?;
    }
    fs::rename(temporary, path)
}

/// Returns `None` for a missing or damaged file; every file here can be rebuilt.
pub(crate) fn load<T: DeserializeOwned>(path: &Path) -> Option<T> {
    match fs::read(path).and_then(|bytes| named::decode(&bytes).map_err(io::Error::other)) {
        Ok(value) => return Some(value),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!("ignoring {}: {error}", path.display()),
    }
    None
}
