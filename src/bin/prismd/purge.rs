//! `prismd purge`: deletes the current user's Prism data on this machine, or one data directory.

use std::fs;
use std::path::{Path, PathBuf};

use prism_cli::dirs;

use crate::end::{self, NotEnded};

/// What a node makes in its directory, which may be a mount point with other things in it. `format` marks it, and goes last.
const OWN: [&str; 24] = [
    "worker",
    "images",
    "supervisor",
    "proxy",
    "proxy-in-docker",
    "proxy-port",
    "stack-sources",
    "store",
    "store.json",
    "stored",
    "before-joining",
    "add-context",
    "capabilities.json",
    "cohort.json",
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

/// Removes it, or without `yes` only lists it. Answers what is to be told.
pub(crate) fn purge(
    (directories, named): &(Vec<PathBuf>, bool),
    yes: bool,
) -> Result<String, NotEnded> {
    let is_data = |dir: &&PathBuf| {
        fs::read_to_string(dir.join("format")).is_ok_and(|text| text.starts_with("prism-data"))
    };
    let data: Vec<PathBuf> = directories.iter().filter(is_data).cloned().collect();
    if let Some(dir) = directories.iter().find(|dir| end::is_served(dir)) {
        let dir = dir.display();
        let why = format!(
            "the server, worker or local run using {dir} is running: stop it first; nothing was removed"
        );
        return Err(NotEnded::Served(why));
    }
    if let Some(dir) = directories.first().filter(|_| *named && data.is_empty()) {
        let dir = dir.display();
        return Err(format!(
            "{dir} is not the data directory of a server or worker; nothing was removed"
        )
        .into());
    }
    let others = if *named { Vec::new() } else { of_account() };
    let is_beneath = |dir: &&PathBuf| others.iter().any(|other| dir.starts_with(other));
    let places = data.iter().filter(|dir| !is_beneath(dir)).chain(&others);
    let listed: String = places.map(|p| format!("\n  {}", p.display())).collect();
    if listed.is_empty() {
        return Ok("no Prism data found".to_owned());
    }
    if !yes {
        return Err(NotEnded::Failed(format!(
            "nothing was removed; pass --yes to stop running work and permanently delete all jobs, results, sandboxes, VM disks, snapshots and tokens in:{listed}"
        )));
    }
    let all = directories
        .iter()
        .filter(|dir| is_data(dir) || is_beneath(dir));
    end::end(&(all.cloned().collect(), false), true)?;
    let mut told = format!("removed:{listed}");
    for dir in &data {
        OWN.iter().try_for_each(|name| remove(&dir.join(name)))?;
        if fs::remove_dir(dir).is_err() && fs::read_dir(dir).is_ok_and(|mut d| d.next().is_some()) {
            told.push_str(&format!(
                "\n{} contains other files, which were kept",
                dir.display()
            ));
        }
    }
    others.iter().try_for_each(|place| remove(place))?;
    Ok(told)
}

/// Runs without a server, and the contexts with their tokens.
fn of_account() -> Vec<PathBuf> {
    let contexts = dirs::config().into_iter();
    let contexts = contexts.flat_map(|dir| ["contexts.toml", "contexts.lock"].map(|f| dir.join(f)));
    let all = dirs::state().into_iter().chain(contexts);
    all.filter(|place| place.exists()).collect()
}

/// A folder that was moved to another disk and linked is emptied there.
fn remove(path: &Path) -> Result<(), String> {
    let done = match fs::read_dir(path) {
        Ok(entries) => {
            let mut own = entries.flatten().filter(|e| e.file_name() != "lost+found");
            own.try_for_each(|entry| match entry.file_type()?.is_dir() {
                true => fs::remove_dir_all(entry.path()),
                false => fs::remove_file(entry.path()),
            })
            // A mount point stays.
            .map(|()| drop(fs::remove_dir(path).or_else(|_| fs::remove_file(path))))
        }
        Err(_) => fs::remove_file(path),
    };
    match done {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("cannot remove {}: {e}", path.display()))
        }
        _ => Ok(()),
    }
}
