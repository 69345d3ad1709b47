//! `python-upload`: times a one-line script in a venv whose Python must be uploaded to a new `prismd dev`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::dev_server::{DevServer, FinishedRun};
use crate::release_pair::released_bin_dir;
use crate::shell::timed;
use crate::stats::{median, ratio, round};
use crate::{Scale, servers};

pub fn run(scale: Scale) -> Result<Value> {
    let Some(python) = pyenv_prefix() else {
        return Ok(json!({"skipped": "needs pyenv, with a version other than `system` selected"}));
    };
    // Otherwise, only the side that runs first would read from the disk.
    let mut read_all = Command::new("sh");
    read_all.args(["-c", r#"find "$0" -type f -exec cat {} + > /dev/null"#]);
    read_all.arg(&python).status()?;
    let venv = tempfile::tempdir()?;
    let mut create = Command::new(python.join("bin/python3"));
    timed(
        create
            .args(["-m", "venv", "--without-pip"])
            .arg(venv.path()),
    )?;

    let (mut first, mut second) = (Vec::new(), Vec::new());
    // Deleting a store slows the next round down, so all of them stay until the end.
    let mut stopped = Vec::new();
    for _ in 0..scale.pick(3, 1) {
        let mut server = DevServer::start(&servers::bin_dir()?)?;
        first.push(run_script(&server, venv.path())?);
        second.push(run_script(&server, venv.path())?);
        server.shell.stop_daemons();
        stopped.push(server);
    }
    let seconds =
        |runs: &[FinishedRun]| median(runs.iter().map(|run| run.duration).collect()).as_secs_f64();
    let mut metrics = json!({
        "quick": scale.quick,
        "first_s": round(seconds(&first)),
        "second_s": round(seconds(&second)),
        "uploaded_mib": round(uploaded_mib(&first[0].stderr)),
    });
    if let Some(dir) = released_bin_dir() {
        let run = run_script(&DevServer::start(&dir)?, venv.path())?;
        let released_s = run.duration.as_secs_f64();
        metrics["released_first_s"] = json!(round(released_s));
        metrics["released_uploaded_mib"] = json!(round(uploaded_mib(&run.stderr)));
        metrics["speedup"] = json!(ratio(released_s, seconds(&first)));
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

fn run_script(server: &DevServer, venv: &Path) -> Result<FinishedRun> {
    let command = ["python3", "-c", "print('hello')"];
    let run = server.run(("--python", venv.as_os_str()), &command)?;
    ensure!(run.stdout.starts_with("hello"), "it printed {}", run.stdout);
    Ok(run)
}

/// Adds the sizes in lines such as `uploaded 565 MiB from DIR`.
fn uploaded_mib(messages: &str) -> f64 {
    let size = |line: &str| {
        let mut words = line.strip_prefix("uploaded ")?.split(' ');
        let number: f64 = words.next()?.parse().ok()?;
        match words.next()? {
            "MiB" => Some(number),
            "GiB" => Some(number * 1024.0),
            _ => None,
        }
    };
    messages.lines().filter_map(size).sum()
}
