//! One build's `prismd dev` and `prismctl`, with an empty store and digest cache.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::shell::Shell;

pub struct DevServer {
    pub shell: Shell,
    prismctl: PathBuf,
}

/// The result of a successful `prismctl run`.
pub struct FinishedRun {
    pub duration: Duration,
    pub stdout: String,
    pub stderr: String,
}

impl DevServer {
    pub fn start(bin_dir: &Path) -> Result<Self> {
        let (mut shell, bin_dir) = (Shell::new()?, bin_dir.canonicalize()?);
        std::os::unix::fs::symlink(bin_dir.join("prismd"), shell.home().join("prismd"))?;
        shell.daemon(
            "./prismd dev --data-dir data --api 127.0.0.1:0 --pressure-threshold 0.97",
            "grep -q 'prismd is ready' log",
        )?;
        // The server syncs its file system, and must not wait for earlier writes.
        shell.time("sync -f .")?;
        let prismctl = bin_dir.join("prismctl");
        Ok(Self { shell, prismctl })
    }

    /// Runs a new job with one option, such as `--python` and its directory.
    pub fn run(&self, (option, value): (&str, &OsStr), command: &[&str]) -> Result<FinishedRun> {
        let mut prismctl = self.shell.command("env")?;
        prismctl.arg(&self.prismctl).args(["run", "--new", option]);
        prismctl.arg(value).arg("--").args(command);
        let start = Instant::now();
        let output = prismctl.output()?;
        let duration = start.elapsed();
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it).into_owned());
        ensure!(output.status.success(), "the job failed: {stderr}");
        Ok(FinishedRun {
            duration,
            stdout,
            stderr,
        })
    }
}
