//! Runs a command and captures its output. Kills the command and its descendants on timeout.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The result of running a command.
pub struct CommandOutcome {
    /// Whether the command exited with code 0 before the timeout.
    pub ok: bool,
    /// Interleaved stdout and stderr.
    pub output: String,
    /// Elapsed wall time.
    pub elapsed: Duration,
}

/// Runs a command without input; `scratch` is an existing directory for its output.
pub fn run(command: &mut Command, scratch: &Path, timeout: Duration) -> Result<CommandOutcome> {
    let path = scratch.join("output");
    let file = File::create(&path).with_context(|| format!("creating {path:?}"))?;
    let started = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .spawn()
        .with_context(|| format!("starting {:?}", command.get_program()))?;
    let pid = child.id();
    let (sender, receiver) = mpsc::channel();
    let waiter = std::thread::spawn(move || {
        // The receiver lives until this thread is joined below.
        let _ = sender.send(child.wait());
    });
    let mut timed_out = false;
    let status = match receiver.recv_timeout(timeout) {
        Ok(status) => status,
        Err(_) => {
            timed_out = true;
            kill(&with_descendants(pid));
            receiver.recv().context("the waiting thread is gone")?
        }
    }
    .context("waiting for it")?;
    waiter.join().ok().context("the waiting thread panicked")?;
    let mut output = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
    if timed_out {
        output.push_str(&format!(
            "\nkilled: not over after {} s\n",
            timeout.as_secs()
        ));
    } else if !status.success() && !output.contains("test result:") {
        output.push_str(&format!("\n{status}\n"));
    }
    Ok(CommandOutcome {
        ok: status.success() && !timed_out,
        output,
        elapsed: started.elapsed(),
    })
}

/// Returns a process and its descendants, except those that have been reparented elsewhere.
fn with_descendants(pid: u32) -> Vec<u32> {
    let mut parents = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(id) = entry
            .file_name()
            .to_str()
            .and_then(|n| n.parse::<u32>().ok())
        else {
            continue;
        };
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        // The format is "pid (name) state parent ...", where the name may contain any character.
        let parent = stat.rsplit_once(") ").and_then(|(_, rest)| {
            let number = rest.split(' ').nth(1)?;
            number.parse::<u32>().ok()
        });
        if let Some(parent) = parent {
            parents.push((id, parent));
        }
    }
    let mut family = vec![pid];
    let mut next = 0;
    while next < family.len() {
        let parent = family[next];
        family.extend(
            parents
                .iter()
                .filter(|(_, p)| *p == parent)
                .map(|(id, _)| *id),
        );
        next += 1;
    }
    family
}

fn kill(pids: &[u32]) {
    // A minimal system has `kill` only in its shell.
    let mut command = Command::new("sh");
    command
        .args(["-c", r#"kill -KILL "$@""#, "sh"])
        .args(pids.iter().map(u32::to_string));
    // Some of the processes may have exited already.
    let _ = command.stderr(Stdio::null()).status();
}
