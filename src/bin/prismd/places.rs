//! Locates the data directory and resolves paths in the configuration.

use std::path::{Path, PathBuf};

use prism_cli::dirs::{self, OF_SERVICE};
use prism_types::Fault;

use crate::args::Args;
use crate::settings::Mode;

/// Where data is, which must be the same place at the next start.
pub(crate) fn data_dir(given: Option<PathBuf>, mode: Mode) -> Result<PathBuf, String> {
    let is_named = given.is_some();
    let data = given.map_or_else(|| default_data_dir(mode), whole)?;
    if let Some(why) = dirs::dead_link(&data).filter(|_| is_named) {
        return Err(format!("{why}: is its disk mounted?"));
    }
    let parts = ["images", "store", "supervisor", "worker"].map(|name| data.join(name));
    let mut links = parts.iter().filter(|part| part.is_symlink());
    if let Some(why) = links.find_map(|link| dirs::dead_link(link)) {
        return Err(format!("{why}: is its disk mounted?"));
    }
    let has_data = |dir: &Path| dir.join("format").exists();
    let beneath = ["server", "worker"].map(|name| data.join(name));
    let above = data.parent().filter(|_| !is_named && mode != Mode::Dev);
    let mut near = beneath.iter().map(PathBuf::as_path).chain(above);
    match near.find(|place| has_data(place)) {
        Some(place) if !has_data(&data) => Err(format!(
            "{} has no Prism data, but {} does; choose the intended directory with --data-dir",
            data.display(),
            place.display()
        )),
        _ => Ok(data),
    }
}

/// What to say and to do where a start failed with this code because the data is on a missing disk, or another account's or another container's.
pub(crate) fn taken(code: &str, data: &Path) -> Option<(String, String)> {
    let dead_link = dirs::dead_link(data);
    let (why, next) = if let Some(why) = &dead_link {
        (why.as_str(), "mount its disk".to_owned())
    } else if code == Fault::DataDir.as_code() && crate::notify::is_service() && is_read_only(data)
    {
        let next = format!(
            "check the disk; if the unit sets ProtectSystem= or ProtectHome=, add ReadWritePaths={} with: systemctl edit prismd",
            data.display()
        );
        ("it is read-only to this service", next)
    } else if code == Fault::DataDir.as_code()
        || code != Fault::DataInUse.as_code() && dirs::supervisor_of_another(data).is_some()
    {
        let whose = dirs::of_another(data)?;
        let next = format!("{whose}; or use a new directory: --data-dir DIR");
        ("permission denied", next)
    } else if code == Fault::DataInUse.as_code() && is_alone_in_container() {
        let next = "stop the other container, or give this one its own volume or --data-dir";
        ("another container is using it", next.to_owned())
    } else {
        return None;
    };
    let data = data.display();
    let message = format!("cannot use the data directory {data}: {why}; nothing was started");
    Some((message, next))
}

fn is_read_only(data: &Path) -> bool {
    let there = data
        .ancestors()
        .find_map(|dir| rustix::fs::statvfs(dir).ok());
    there.is_some_and(|fs| fs.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))
}

/// Whether this is a container without another `prismd`, apart from a first process in front of this one.
fn is_alone_in_container() -> bool {
    let own = [std::process::id(), std::os::unix::process::parent_id()].map(|pid| pid.to_string());
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others = all.filter(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.parse::<u32>().is_ok() && !own.contains(&name)
    });
    let name = |entry: std::fs::DirEntry| std::fs::read(entry.path().join("comm"));
    prism_sandbox::in_container() && !others.any(|e| name(e).is_ok_and(|n| n == b"prismd\n"))
}

/// A path from the root on. A shell leaves `~` alone after `=`, and a file has none that would replace it.
fn whole(path: PathBuf) -> Result<PathBuf, String> {
    let path = match path.strip_prefix("~") {
        Ok(rest) => std::env::home_dir()
            .filter(|home| home.is_absolute())
            .ok_or("cannot expand `~`: this user has no home directory; use an absolute path")?
            .join(rest),
        Err(_) => path,
    };
    std::path::absolute(&path).map_err(|e| format!("{}: {e}", path.display()))
}

/// `/var/lib/prism` for root, the user's state directory for others; `dev` beside it.
fn default_data_dir(mode: Mode) -> Result<PathBuf, String> {
    let base = dirs::of_servers(mode == Mode::Dev)?;
    Ok(base.join(match mode {
        Mode::Dev => "dev",
        Mode::Bootstrap | Mode::Join | Mode::Expect => "server",
        Mode::Worker => "worker",
    }))
}

/// What to say where root starts a node at the usual place without the settings of the machine, which only its service names by itself.
pub(crate) fn unread_settings(args: &Args) -> Option<String> {
    let is_apart = args.command.is_some() || args.config.is_some() || args.data_dir.is_some();
    let file = dirs::SETTINGS;
    (!is_apart && dirs::has_settings())
        .then(|| format!("{file} is not read by default; to use it, run: prismd --config {file}"))
}

/// Warns where a server of its own starts beside the data of a worker, as when the settings or variables that made it one are lost.
pub(crate) fn note_worker_beside(data: &Path) {
    let worker = data.with_file_name("worker");
    if !prism_daemon::is_running(&worker)
        && prism_daemon::started_as(&worker) == Some(prism_daemon::StartedAs::Worker)
    {
        tracing::warn!(
            "starting as the server of a separate cluster, although {} belongs to a worker of another cluster; to resume that worker, set role = \"worker\" in the configuration file or PRISM_ROLE=worker; otherwise remove that directory",
            worker.display()
        );
    }
}

/// Lets `prismd end` and `prismctl` find the data of a service, whose variables and flags they do not have.
pub(crate) fn note_service(data: &Path) {
    let Ok(base) = dirs::of_servers(false) else {
        return;
    };
    let link = base.join(OF_SERVICE);
    let is_usual = ["server", "worker"].map(|name| base.join(name));
    let before = link.read_link().ok();
    if is_usual.iter().any(|usual| usual == data) {
        // As long as work is left there, `prismd end` has to find it.
        if before.is_some_and(|there| !prism_daemon::still_runs(&there)) {
            let _then_it_misleads = std::fs::remove_file(&link);
        }
        return;
    }
    if before.is_some_and(|to| to == data) {
        return;
    }
    if link.is_symlink() {
        let _then_making_it_fails = std::fs::remove_file(&link);
    }
    let made = dirs::make_private(&base).and_then(|()| std::os::unix::fs::symlink(data, &link));
    if let Err(e) = made {
        tracing::warn!(error = %e, "prismd end will need --data-dir to find this server's work");
    }
}

/// Where a server and a worker of this account keep their data unless told otherwise, where its service does, and where `prismctl run` without a server does.
pub(crate) fn default_data_dirs() -> Result<Vec<PathBuf>, String> {
    let usual = [Mode::Bootstrap, Mode::Worker].map(default_data_dir);
    let runs = dirs::state().and_then(|state| std::fs::read_dir(state.join("run")).ok());
    let runs = runs.into_iter().flatten().flatten();
    let of_service = dirs::of_servers(false).map(|base| base.join(OF_SERVICE).read_link());
    usual
        .into_iter()
        // An account without a home may have runs and no place for a server.
        .filter(|usual| usual.is_ok() || dirs::state().is_none())
        .chain(of_service.into_iter().flatten().map(Ok))
        .chain(runs.map(|run| Ok(run.path().join("node"))))
        .collect()
}

/// A path that the file in `folder` names, which is the same wherever `prismd` is started. One that is only found from here stays.
pub(crate) fn beside(folder: &Path, named: &Path) -> PathBuf {
    let there = folder.join(named);
    if named.starts_with("~") || named.exists() && !there.exists() {
        named.to_owned()
    } else {
        there
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_names_paths_from_its_folder_on() {
        let folder = Path::new("/etc/prism");
        for (named, place) in [
            ("data", "/etc/prism/data"),
            ("/srv/x", "/srv/x"),
            ("~/x", "~/x"),
        ] {
            assert_eq!(beside(folder, Path::new(named)), Path::new(place));
        }
    }
}
