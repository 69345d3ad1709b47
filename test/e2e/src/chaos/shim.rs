//! Injects disk and clock faults using a preloaded library (`test/shim/faults.c`), controlled at run time, and a small dedicated
//! disk.

use std::cell::Cell;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::test_env::TestEnv;

/// Size of the control file, in bytes.
const CONTROL_FILE_BYTES: usize = 4096;

/// The library, compiled for this test, and its control file.
#[derive(Debug)]
pub struct Shim {
    directory: TempDir,
    control: File,
    changes: AtomicU32,
}

impl Shim {
    /// Compiles the library with the host's C compiler.
    ///
    /// # Errors
    /// Fails if `cc` is missing or reports an error.
    pub fn new() -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("shim").tempdir()?;
        let library = directory.path().join("faults.so");
        let output = Command::new("cc")
            .args(["-O1", "-shared", "-fPIC", "-o"])
            .arg(&library)
            .arg(TestEnv::repo("test/shim/faults.c"))
            .args(["-ldl", "-lpthread"])
            .output()
            .context("starting cc")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cc: {stderr}");
        let path = directory.path().join("control");
        fs::write(&path, [0; CONTROL_FILE_BYTES])?;
        let control = File::options().read(true).write(true).open(path)?;
        Ok(Self {
            directory,
            control,
            changes: AtomicU32::new(0),
        })
    }

    /// Environment variables that load the shim into a program.
    pub fn env(&self) -> [(&'static str, PathBuf); 2] {
        let at = |name: &str| self.directory.path().join(name);
        [
            ("LD_PRELOAD", at("faults.so")),
            ("PRISM_SHIM", at("control")),
        ]
    }

    /// Replaces the fault rules, one per line (see `faults.c`). An empty string clears all faults.
    ///
    /// # Panics
    /// If the rules are too long or the control file cannot be written.
    pub fn set(&self, rules: &str) {
        let mut text = vec![0; CONTROL_FILE_BYTES - 8];
        assert!(rules.len() < text.len(), "too many rules");
        text[..rules.len()].copy_from_slice(rules.as_bytes());
        let changes = self.changes.fetch_add(1, Ordering::Relaxed) + 1;
        let written = self
            .control
            .write_all_at(&text, 8)
            .and_then(|()| self.control.write_all_at(&changes.to_ne_bytes(), 0));
        written.expect("the control file can be written");
    }

    /// Makes `call` fail with `error` for paths under `dir`, after `after` successful calls.
    pub fn fail(&self, call: &str, dir: &Path, error: rustix::io::Errno, after: u32) {
        let number = error.raw_os_error();
        self.set(&format!("{call} {} {number} {after}", dir.display()));
    }

    /// Delays `call` by `ms` milliseconds for paths under `dir`.
    pub fn slow(&self, call: &str, dir: &Path, ms: u32) {
        self.set(&format!("{call} {} ~{ms} 0", dir.display()));
    }

    /// Offsets the wall clock by `ms` milliseconds, which may be negative.
    pub fn offset_clock(&self, ms: i64) {
        self.set(&format!("clock - ~{ms} 0"));
    }

    /// Number of faults injected so far.
    ///
    /// # Panics
    /// If the control file cannot be read.
    pub fn injected_count(&self) -> u32 {
        let mut count = [0; 4];
        let read = self.control.read_exact_at(&mut count, 4);
        read.expect("the control file can be read");
        u32::from_ne_bytes(count)
    }
}

/// A size-limited tmpfs mount. Requires root.
#[derive(Debug)]
pub struct Tmpfs {
    directory: TempDir,
    filler_count: Cell<u32>,
}

impl Tmpfs {
    /// Mounts a tmpfs of `mib` MiB.
    pub fn new(mib: u32) -> Result<Self> {
        use rustix::mount::{MountFlags, mount};
        let directory = tempfile::Builder::new().prefix("disk").tempdir()?;
        let options = std::ffi::CString::new(format!("size={mib}m"))?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV;
        mount("none", directory.path(), "tmpfs", flags, options.as_c_str())
            .context("mounting a small disk")?;
        Ok(Self {
            directory,
            filler_count: Cell::new(0),
        })
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Uses up all free space with a filler file.
    ///
    /// # Panics
    /// If the file cannot be created.
    pub fn fill(&self) {
        use std::io::Write;
        let n = self.filler_count.get();
        self.filler_count.set(n + 1);
        let mut file = File::create(self.path().join(format!("filler{n}"))).expect("a new file");
        for size in [1 << 20, 4096, 1] {
            let bytes = vec![1; size];
            while file.write_all(&bytes).is_ok() {}
        }
    }

    /// Removes the filler files.
    ///
    /// # Panics
    /// If they cannot be removed.
    pub fn free(&self) {
        for n in 0..self.filler_count.replace(0) {
            let removed = fs::remove_file(self.path().join(format!("filler{n}")));
            removed.expect("our own file can be removed");
        }
    }

    /// Remounts the filesystem read-only or writable.
    ///
    /// # Errors
    /// Fails if a file is open for writing or the kernel rejects the remount.
    pub fn read_only(&self, on: bool) -> Result<()> {
        use rustix::mount::{MountFlags, mount_remount};
        let flags = if on {
            MountFlags::RDONLY
        } else {
            MountFlags::empty()
        };
        mount_remount(self.path(), flags, c"").context("remounting")
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // If this fails, removing the directory fails too.
        let _ = rustix::mount::unmount(self.path(), rustix::mount::UnmountFlags::DETACH);
    }
}
