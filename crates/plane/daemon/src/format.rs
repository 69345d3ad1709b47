//! The data directory's format version, checked before anything else is read. Directories that predate the
//! version file are accepted.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::error::NodeError;

/// Raised by any change after which earlier releases cannot use the directory.
const VERSION: u32 = 2;
const NAME: &str = "prism-data";

/// What only servers keep in theirs.
pub(crate) const OF_SERVERS: &[&str] = &["add-context", "port", "stored", "token"];

fn path(data: &Path) -> std::path::PathBuf {
    data.join("format")
}

/// The number in a directory, if it has one.
///
/// # Errors
/// When it is of a newer version, damaged, or cannot be read.
pub(crate) fn read(data: &Path) -> Result<Option<u32>, NodeError> {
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
pub(crate) fn check(data: &Path, more: &[&'static str]) -> Result<(), NodeError> {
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
pub(crate) fn raise(data: &Path) -> Result<(), NodeError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_somebody_else_are_not_taken_over() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path();
        fs::create_dir_all(data.join("worker/lost+found")).expect("made");
        fs::create_dir_all(data.join("images/cats")).expect("made");
        let why = check(data, &[]).expect_err("not ours").to_string();
        assert!(why.contains("contains `images`"), "{why}");
        assert_eq!(read(data).expect("it reads"), None);
        fs::rename(data.join("images"), data.join("photos")).expect("renamed");
        fs::write(data.join("token"), "mine").expect("written");
        check(data, OF_SERVERS).expect_err("a server would replace it");
        check(data, &[]).expect("other names are no hindrance");
    }

    #[test]
    fn a_raised_version_survives_the_next_start() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(path(dir.path()), "prism-data 1\n").expect("written");
        raise(dir.path()).expect("raised");
        check(dir.path(), &[]).expect("second start");
        assert_eq!(read(dir.path()).expect("readable"), Some(2));
    }

    #[test]
    fn older_directories_open_and_newer_ones_are_refused_by_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path();
        assert_eq!(read(data).expect("it is of before"), None);
        check(data, &[]).expect("it is written");
        check(data, &[]).expect("and read");
        assert_eq!(read(data).expect("it reads"), Some(2));
        for newer in [3, 77, u32::MAX] {
            fs::write(path(data), format!("{NAME} {newer}\n")).expect("written");
            let why = check(data, &[]).expect_err("newer").to_string();
            let said =
                format!("format specifies format {newer}, but this version of Prism reads up to 2");
            assert!(why.contains(&said), "{why}");
        }
        for bad in [
            "",
            "prism-data",
            "prism-data 1",
            "prism-data 0\n",
            "other 1\n",
            "prism-data x\n",
        ] {
            fs::write(path(data), bad).expect("written");
            let why = check(data, &[]).expect_err("damaged").to_string();
            assert!(why.contains("is damaged"), "{bad:?}: {why}");
            assert_eq!(fs::read_to_string(path(data)).expect("it reads"), bad);
        }
    }
}
