//! `prismd purge`: deletes the current user's Prism data on this machine, or one data directory.

use std::fs;
use std::path::{Path, PathBuf};

use prism_cli::dirs;

use crate::end::{self, EndError};

/// The entries that a node creates in its data directory, which may be a mount point with unrelated
/// files. `format` identifies the directory, so it is removed last.
const NODE_ENTRIES: [&str; 26] = [
    "worker",
    "images",
    "supervisor",
    "proxy",
    "proxy-in-docker",
    "proxy-port",
    "stack-sources",
    "store",
    "store.json",
    "etcd-cache",
    "stored",
    "before-joining",
    "add-context",
    "capabilities.json",
    "cohort.json",
    "grpc.pem",
    "identity.json",
    "joining.key",
    "network.json",
    "no-session",
    "node.json",
    "node.lock",
    "port",
    "token",
    "format.tmp",
    "format",
];

/// Deletes the data and returns a summary for the user. Without `yes`, fails with a list of what would be deleted.
pub(crate) fn purge(
    (directories, explicit): &(Vec<PathBuf>, bool),
    yes: bool,
) -> Result<String, EndError> {
    let is_data = |dir: &&PathBuf| {
        fs::read_to_string(dir.join("format")).is_ok_and(|text| text.starts_with("prism-data"))
    };
    let data: Vec<PathBuf> = directories.iter().filter(is_data).cloned().collect();
    if let Some(dir) = directories.iter().find(|dir| end::has_running_daemon(dir)) {
        let dir = dir.display();
        let why = format!(
            "the server, worker or local run using {dir} is running: stop it first; nothing was removed"
        );
        return Err(EndError::DaemonRunning(why));
    }
    if let Some(dir) = directories.first().filter(|_| *explicit && data.is_empty()) {
        let dir = dir.display();
        return Err(format!(
            "{dir} is not the data directory of a server or worker; nothing was removed"
        )
        .into());
    }
    let user_paths = if *explicit {
        Vec::new()
    } else {
        user_data_paths()
    };
    let is_in_user_paths = |dir: &&PathBuf| user_paths.iter().any(|other| dir.starts_with(other));
    let paths = data
        .iter()
        .filter(|dir| !is_in_user_paths(dir))
        .chain(&user_paths);
    let listed: String = paths.map(|p| format!("\n  {}", p.display())).collect();
    if listed.is_empty() {
        return Ok("no Prism data found".to_owned());
    }
    if !yes {
        return Err(EndError::Failed(format!(
            "nothing was removed; pass --yes to stop running work and permanently delete all jobs, results, sandboxes, VM disks, snapshots and tokens in:{listed}"
        )));
    }
    let all = directories
        .iter()
        .filter(|dir| is_data(dir) || is_in_user_paths(dir));
    end::end(&(all.cloned().collect(), false), true)?;
    let mut summary = format!("removed:{listed}");
    for dir in &data {
        NODE_ENTRIES
            .iter()
            .try_for_each(|name| remove(&dir.join(name)))?;
        if fs::remove_dir(dir).is_err() && fs::read_dir(dir).is_ok_and(|mut d| d.next().is_some()) {
            summary.push_str(&format!(
                "\n{} contains other files, which were kept",
                dir.display()
            ));
        }
    }
    user_paths.iter().try_for_each(|path| remove(path))?;
    Ok(summary)
}

/// Returns the paths of this user's local runs and contexts, including their tokens.
fn user_data_paths() -> Vec<PathBuf> {
    let contexts = dirs::config().into_iter();
    let contexts = contexts.flat_map(|dir| ["contexts.toml", "contexts.lock"].map(|f| dir.join(f)));
    let all = dirs::state().into_iter().chain(contexts);
    all.filter(|path| path.exists()).collect()
}

/// Removes a file or directory. For a symlink to a directory, such as one moved to another disk,
/// empties the target too.
fn remove(path: &Path) -> Result<(), String> {
    let result = match fs::read_dir(path) {
        Ok(entries) => {
            let mut removable = entries.flatten().filter(|e| e.file_name() != "lost+found");
            removable
                .try_for_each(|entry| match entry.file_type()?.is_dir() {
                    true => fs::remove_dir_all(entry.path()),
                    false => fs::remove_file(entry.path()),
                })
                // Ignore failure, because a mount point cannot be removed.
                .map(|()| drop(fs::remove_dir(path).or_else(|_| fs::remove_file(path))))
        }
        Err(_) => fs::remove_file(path),
    };
    match result {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("cannot remove {}: {e}", path.display()))
        }
        _ => Ok(()),
    }
}
