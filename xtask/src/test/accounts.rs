//! The accounts that run tests, and their environment.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// The ordinary account that root switches to. Every Linux system has it.
const NOBODY: u32 = 65_534;

/// The account that runs a test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunAs {
    /// The account that runs xtask.
    Caller,
    /// Root. The test is skipped for other callers.
    Root,
    /// An ordinary account, even when root runs xtask.
    User,
    /// An ordinary account, after root has run the same test. The test is skipped for other callers.
    SecondAccount,
}

impl RunAs {
    /// The UID to switch to, or `None` to stay with the caller.
    pub fn uid(self) -> Option<u32> {
        (self.is_ordinary() && is_root()).then_some(NOBODY)
    }

    /// Whether the account is never root.
    pub fn is_ordinary(self) -> bool {
        matches!(self, Self::User | Self::SecondAccount)
    }

    /// The tools that running a test as this account needs.
    pub fn needs(self) -> &'static [&'static str] {
        match self {
            Self::Caller => &[],
            Self::Root => &["root", "namespaces"],
            Self::User => &["namespaces"],
            Self::SecondAccount => &["root", "namespaces"],
        }
    }
}

/// Whether xtask runs as root.
pub fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|m| m.uid() == 0)
}

/// Isolates a command from the caller's configuration, using `home` for its home and temporary files.
pub fn set_home(command: &mut Command, home: &Path) {
    for name in [
        "XDG_CONFIG_HOME",
        "XDG_DATA_HOME",
        "XDG_STATE_HOME",
        "XDG_CACHE_HOME",
        "XDG_RUNTIME_DIR",
        "PRISM_CONTEXT",
        "PRISM_API",
        "PRISM_TOKEN",
    ] {
        command.env_remove(name);
    }
    command.env("PRISM_REGISTRIES", "127.0.0.1,localhost");
    command.env("HOME", home).env("TMPDIR", home.join("tmp"));
}

/// A command that runs as `uid`, or as the caller.
pub fn command_as(uid: Option<u32>, program: impl AsRef<OsStr>) -> Command {
    let Some(id) = uid.map(|uid| uid.to_string()) else {
        return Command::new(program);
    };
    let mut command = Command::new("setpriv");
    command
        .args(["--reuid", &id, "--regid", &id, "--clear-groups", "--"])
        .arg(program);
    command
}

/// Creates a directory and its missing parents so that other accounts can enter them, whatever the umask.
pub fn create_readable(path: &Path) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_readable)?;
    fs::create_dir(path)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("creating {path:?}"))
}
