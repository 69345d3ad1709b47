//! Exits the process after a failed write or sync. Retrying is unsafe: the kernel may have dropped
//! the data and still report the next sync as successful.

use std::io::{self, Write};
use std::path::Path;

/// The exit status of a process whose store could not write.
const EXIT_DISK: i32 = 70;

/// Says what failed, and ends the process.
pub(crate) fn fatal(what: &str, path: &Path, error: &io::Error) -> ! {
    // A closed stderr must not turn this into a panic: the process has to end either way.
    let error = error.to_string();
    let cause = error.split(" (os error").next().unwrap_or_default();
    let _said = writeln!(
        io::stderr(),
        "error: cannot {what} {}: {cause}; the store is stopping because the state of the disk is unknown; acknowledged writes are on disk, others may be lost\n  next: check the disk and its free space, then restart\n  more: prismctl explain PRISM-D004",
        path.display()
    );
    std::process::exit(EXIT_DISK)
}

/// Held by whoever writes to the store. A panic there leaves as little known as a failed write, and ends the process likewise:
/// a server without its log would only seem to live.
pub(crate) struct WriterPanicGuard(pub(crate) &'static str);

impl Drop for WriterPanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // As above.
            let _said = writeln!(
                io::stderr(),
                "error: {} has panicked, which is a bug; the store is stopping; acknowledged writes are on disk, others may be lost\n  next: restart Prism\n  more: prismctl explain PRISM-I001",
                self.0
            );
            std::process::exit(EXIT_DISK)
        }
    }
}
