//! Exits the process after a failed write or sync. Retrying is unsafe: the kernel may have dropped
//! the data and still report the next sync as successful.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The exit status of a process whose store could not write.
const EXIT_DISK: i32 = 70;

/// Prints the failure and exits the process.
pub(crate) fn fatal(action: &str, path: &Path, error: &io::Error) -> ! {
    // A closed stderr must not turn this into a panic: the process has to end either way.
    let error = error.to_string();
    let cause = error.split(" (os error").next().unwrap_or_default();
    let _ = writeln!(
        io::stderr(),
        "error: cannot {action} {}: {cause}; the store is stopping because the state of the disk is unknown; acknowledged writes are on disk, others may be lost\n  next: check the disk and its free space, then restart\n  more: prismctl explain PRISM-D004",
        path.display()
    );
    std::process::exit(EXIT_DISK)
}

/// Damage that a running store has found in its database.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{} is damaged: {why}", path.display())]
pub struct StoreDamage {
    /// The file.
    pub path: PathBuf,
    /// The finding.
    pub why: String,
    /// Whether the store will be rebuilt from other servers when it is next opened.
    pub can_rebuild: bool,
}

impl StoreDamage {
    /// Prints the damage and how to recover, and exits the process.
    pub fn exit(&self) -> ! {
        let next = match self.can_rebuild {
            true => "start this server again, which rebuilds its store from the other servers",
            false => "check the disk, and restore the cluster from a backup",
        };
        // Exit even if stderr is closed.
        let _ = writeln!(
            io::stderr(),
            "error: {self}; the store is stopping\n  next: {next}\n  more: prismctl explain PRISM-D003"
        );
        std::process::exit(EXIT_DISK)
    }
}

/// Exits the process if a store writer panics. The disk state is then as uncertain as after a
/// failed write, and a server without its log would only appear healthy.
pub(crate) struct WriterPanicGuard(pub(crate) &'static str);

impl Drop for WriterPanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Exit even if stderr is closed.
            let _ = writeln!(
                io::stderr(),
                "error: {} has panicked, which is a bug; the store is stopping; acknowledged writes are on disk, others may be lost\n  next: restart Prism\n  more: prismctl explain PRISM-I001",
                self.0
            );
            std::process::exit(EXIT_DISK)
        }
    }
}
