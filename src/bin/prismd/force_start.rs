//! `prismd force-start`: starts the work that a running node holds back until a leader has
//! confirmed its data.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use prism_daemon::{HeldStart, held_starts, is_running};
use prism_types::{Fault, Reason};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// An error code and a message.
type Refusal = (&'static str, String);

pub(crate) fn run(directories: &[PathBuf], names: &[String], is_confirmed: bool) -> ExitCode {
    match force_start(directories, names, is_confirmed) {
        Ok(()) => ExitCode::SUCCESS,
        Err((code, message)) => prism_cli::fail(code, 1, &message, None),
    }
}

fn print(line: &str) {
    // A closed standard output is not a failure.
    let _ = writeln!(std::io::stdout(), "{line}");
}

fn force_start(
    directories: &[PathBuf],
    names: &[String],
    is_confirmed: bool,
) -> Result<(), Refusal> {
    let selected = select(directories, names)?;
    if selected.is_empty() {
        print("no work waits for a leader");
        return Ok(());
    }
    if !is_confirmed {
        selected.iter().for_each(|(_, it)| print(&describe(it)));
        print(
            "Nothing was started. If the data was recovered on another node, two copies would accept writes. If it was not, repeat this command with --yes.",
        );
        return Ok(());
    }
    let (blocked, possible): (Vec<_>, Vec<_>) = selected.iter().partition(|it| it.1.needs_secrets);
    for (data, start) in possible {
        release(data, start)?;
        print(&format!("starting {start}"));
    }
    if blocked.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(blocked.iter().map(|(_, it)| it.to_string())).join(", ");
    let message = format!(
        "cannot start {names} without a server, because nodes keep no secrets on disk; restore contact with the servers"
    );
    Err((Reason::WrongState.as_code(), message))
}

/// The held starts that `names` select, each with its node's directory.
fn select<'a>(
    directories: &'a [PathBuf],
    names: &[String],
) -> Result<Vec<(&'a Path, HeldStart)>, Refusal> {
    if !directories.iter().any(|data| is_running(data)) {
        let searched = Vec::from_iter(directories.iter().map(|it| it.display().to_string()));
        let message = format!(
            "no node is running in {}; run this command as the node's account, with its --data-dir",
            searched.join(" or ")
        );
        return Err((Fault::DataDir.as_code(), message));
    }
    let mut all = Vec::new();
    for data in directories {
        all.extend(held_starts(data).into_iter().map(|it| (data.as_path(), it)));
    }
    let is_named = |start: &HeldStart, name: &str| start.name == name || start.to_string() == name;
    for name in names {
        if !all.iter().any(|(_, it)| is_named(it, name)) {
            let message = format!(
                "{name} is not waiting for a leader; nothing was started. To list the work that waits, leave out the names"
            );
            return Err((Reason::NotFound.as_code(), message));
        }
    }
    all.retain(|(_, it)| names.is_empty() || names.iter().any(|name| is_named(it, name)));
    Ok(all)
}

fn describe(start: &HeldStart) -> String {
    if start.awaits_repository {
        return format!(
            "{start} (instance {}) waits for its backup repository; if this disk came from a snapshot, it would serve old data",
            start.id
        );
    }
    let detail = if start.needs_secrets {
        "; it cannot be forced, because it also needs secrets from a server"
    } else if start.has_automatic_recovery {
        "; its data is recovered automatically, so force it only if the servers are down"
    } else {
        ""
    };
    format!("{start} (instance {}) waits for a leader{detail}", start.id)
}

/// Returns once the node has stopped waiting.
fn release(data: &Path, start: &HeldStart) -> Result<(), Refusal> {
    start.force(&data.join("worker")).map_err(|error| {
        let message = format!("cannot write to {}: {error}", data.display());
        (Fault::DataDir.as_code(), message)
    })?;
    let deadline = Instant::now() + ANSWER_WAIT;
    while held_starts(data).contains(start) {
        if Instant::now() >= deadline {
            let message = format!("the node has not started {start} yet; see its log");
            return Err((Reason::Timeout.as_code(), message));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
