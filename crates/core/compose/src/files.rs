//! The loader's access to files.

use std::collections::BTreeMap;

/// The source of Compose files, env files and label files.
pub trait ProjectFiles {
    /// Returns a file's bytes, `None` if it does not exist, or the reason that it cannot be read.
    ///
    /// `path` is lexically clean and relative to the working directory, unless the project names
    /// an absolute path. It can start with `/`, `../` or `~`, so a server must confine it.
    /// A directory counts as absent, since `.env` is often a Python environment.
    /// Reading more than [`crate::MAX_FILE_BYTES`] plus one byte is never necessary.
    fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, String>;
}

impl<T: AsRef<[u8]>> ProjectFiles for BTreeMap<String, T> {
    fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(self.get(path).map(|content| content.as_ref().to_vec()))
    }
}
