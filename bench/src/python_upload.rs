//! `python-upload`: times a one-line script whose Python must be uploaded to a new `prismd dev`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::shell::Shell;
use crate::stats::round;
use crate::{Scale, servers};

/// Names a directory with `prismd` and `prismctl` of release 97f93f76.
const RELEASED_VARIABLE: &str = "PRISM_AGENTS_RELEASED_BIN_DIR";

pub fn run(scale: Scale) -> Result<Value> {
    let Some(python) = pyenv_prefix() else {
        return Ok(json!({"skipped": "needs pyenv, with a version other than `system` selected"}));
    };
    // Otherwise, only the side that runs first would read from the disk.
    let mut read_all = Command::new("sh");
    read_all.args(["-c", r#"find "$0" -type f -exec cat {} + > /dev/null"#]);
    read_all.arg(&python).status()?;

    let current = Installation::start(&servers::bin_dir()?)?;
    let (first_s, messages) = current.run_script(&python)?;
    let (second_s, _) = current.run_script(&python)?;
    drop(current);
    let uploaded_mib =
        uploaded_mib(&messages).with_context(|| format!("no upload was reported: {messages}"))?;
    let mut metrics = json!({
        "quick": scale.quick,
        "first_s": round(first_s),
        "second_s": round(second_s),
        "uploaded_mib": round(uploaded_mib),
    });
    if let Some(dir) = std::env::var_os(RELEASED_VARIABLE).filter(|dir| !dir.is_empty()) {
        let (released_s, _) = Installation::start(Path::new(&dir))?.run_script(&python)?;
        metrics["released_first_s"] = json!(round(released_s));
        metrics["speedup"] = json!(round(released_s / first_s));
    }
    Ok(metrics)
}

/// The selected pyenv version, unless it is the system's Python, which is never uploaded.
fn pyenv_prefix() -> Option<PathBuf> {
    let output = Command::new("pyenv").arg("prefix").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let prefix = PathBuf::from(text.trim().split(':').next()?);
    let is_system = prefix.parent().is_none() || prefix.starts_with("/usr");
    (!is_system && prefix.join("bin/python3").is_file()).then_some(prefix)
}

/// One build's `prismd dev` and `prismctl`, with an empty store and digest cache.
struct Installation {
    shell: Shell,
    prismctl: OsString,
}

impl Installation {
    fn start(bin_dir: &Path) -> Result<Self> {
        let (mut shell, bin_dir) = (Shell::new()?, bin_dir.canonicalize()?);
        std::fs::write(shell.home().join("hello.py"), "print('hello')\n")?;
        std::os::unix::fs::symlink(bin_dir.join("prismd"), shell.home().join("prismd"))?;
        shell.daemon(
            "./prismd dev --data-dir data --api 127.0.0.1:0 --pressure-threshold 0.97",
            "grep -q 'prismd is ready' log",
        )?;
        // The server syncs its file system, and must not wait for earlier writes.
        shell.time("sync -f .")?;
        let prismctl = bin_dir.join("prismctl").into_os_string();
        Ok(Self { shell, prismctl })
    }

    /// Returns the duration in seconds and the standard error.
    fn run_script(&self, python: &Path) -> Result<(f64, String)> {
        let mut command = self.shell.command("env")?;
        command.arg(&self.prismctl);
        command.args(["run", "--new", "--file", "hello.py", "--python"]);
        command.arg(python).args(["--", "python3", "hello.py"]);
        let start = Instant::now();
        let output = command.output()?;
        let seconds = start.elapsed().as_secs_f64();
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.success() && output.stdout.starts_with(b"hello"),
            "the script failed: {messages}"
        );
        Ok((seconds, messages))
    }
}

/// Reads the size from a line such as `uploaded 565 MiB from DIR`.
fn uploaded_mib(messages: &str) -> Option<f64> {
    let line = messages
        .lines()
        .find_map(|line| line.strip_prefix("uploaded "))?;
    let mut words = line.split(' ');
    let number: f64 = words.next()?.parse().ok()?;
    match words.next()? {
        "MiB" => Some(number),
        "GiB" => Some(number * 1024.0),
        _ => None,
    }
}
