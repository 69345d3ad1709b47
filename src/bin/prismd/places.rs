//! Locates the data directory and resolves paths in the configuration.

use std::path::{Path, PathBuf};

use prism_cli::dirs::{self, SERVICE_LINK};
use prism_types::Fault;

use crate::args::Args;
use crate::settings::Mode;

/// Resolves and checks the data directory, which must be the same on every start.
pub(crate) fn data_dir(given: Option<PathBuf>, mode: Mode) -> Result<PathBuf, String> {
    let is_explicit = given.is_some();
    let data = given.map_or_else(|| default_data_dir(mode), absolute_path)?;
    if let Some(why) = dirs::dangling_link(&data).filter(|_| is_explicit) {
        return Err(format!("{why}: is its disk mounted?"));
    }
    let parts = ["images", "store", "supervisor", "worker"].map(|name| data.join(name));
    let mut links = parts.iter().filter(|part| part.is_symlink());
    if let Some(why) = links.find_map(|link| dirs::dangling_link(link)) {
        return Err(format!("{why}: is its disk mounted?"));
    }
    let has_data = |dir: &Path| dir.join("format").exists();
    let children = ["server", "worker"].map(|name| data.join(name));
    let parent = data.parent().filter(|_| !is_explicit && mode != Mode::Dev);
    let mut nearby = children.iter().map(PathBuf::as_path).chain(parent);
    match nearby.find(|place| has_data(place)) {
        Some(place) if !has_data(&data) => Err(format!(
            "{} has no Prism data, but {} does; choose the intended directory with --data-dir",
            data.display(),
            place.display()
        )),
        _ => Ok(data),
    }
}

/// Returns a message and a fix if the start failed with `code` because the data directory is on a
/// missing disk, is read-only, or belongs to another account or container.
pub(crate) fn diagnose_data_dir(code: &str, data: &Path) -> Option<(String, String)> {
    let dead_link = dirs::dangling_link(data);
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
        || code != Fault::DataInUse.as_code() && dirs::foreign_supervisor_dir(data).is_some()
    {
        let cause = dirs::ownership_problem(data)?;
        let next = format!("{cause}; or use a new directory: --data-dir DIR");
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
    let stats = data
        .ancestors()
        .find_map(|dir| rustix::fs::statvfs(dir).ok());
    stats.is_some_and(|fs| fs.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))
}

/// Whether this is a container with no other `prismd`, apart from our parent init process.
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

/// Makes a path absolute and expands `~`, which no shell does after `=` or in a configuration file.
fn absolute_path(path: PathBuf) -> Result<PathBuf, String> {
    let path = match path.strip_prefix("~") {
        Ok(rest) => std::env::home_dir()
            .filter(|home| home.is_absolute())
            .ok_or("cannot expand `~`: this user has no home directory; use an absolute path")?
            .join(rest),
        Err(_) => path,
    };
    std::path::absolute(&path).map_err(|e| format!("{}: {e}", path.display()))
}

/// The role's subdirectory of `/var/lib/prism` for root, or of the user's state directory for others.
fn default_data_dir(mode: Mode) -> Result<PathBuf, String> {
    let base = dirs::server_base(mode == Mode::Dev)?;
    Ok(base.join(match mode {
        Mode::Dev => "dev",
        Mode::Bootstrap | Mode::Join | Mode::Expect => "server",
        Mode::Worker => "worker",
    }))
}

/// Returns a warning if root starts a node in the default directory without the system
/// configuration file, which only the service passes automatically.
pub(crate) fn unread_config_warning(args: &Args) -> Option<String> {
    let is_custom = args.command.is_some() || args.config.is_some() || args.data_dir.is_some();
    let file = dirs::SYSTEM_CONFIG;
    (!is_custom && dirs::has_system_config())
        .then(|| format!("{file} is not read by default; to use it, run: prismd --config {file}"))
}

/// Warns if a new cluster starts next to a worker's data, as happens when the worker's configuration is lost.
pub(crate) fn warn_of_worker_data(data: &Path) {
    let worker = data.with_file_name("worker");
    if !prism_daemon::is_running(&worker)
        && prism_daemon::saved_role(&worker) == Some(prism_daemon::SavedRole::Worker)
    {
        tracing::warn!(
            "starting as the server of a separate cluster, although {} belongs to a worker of another cluster; to resume that worker, set role = \"worker\" in the configuration file or PRISM_ROLE=worker; otherwise remove that directory",
            worker.display()
        );
    }
}

/// Links to a service's data directory for `prismd end` and `prismctl`, which do not see the
/// service's flags and environment.
pub(crate) fn link_service_data(data: &Path) {
    let Ok(base) = dirs::server_base(false) else {
        return;
    };
    let link = base.join(SERVICE_LINK);
    let defaults = ["server", "worker"].map(|name| base.join(name));
    let old_target = link.read_link().ok();
    if defaults.iter().any(|default_dir| default_dir == data) {
        // Keep the link while work still runs there, so that `prismd end` can find it.
        if old_target.is_some_and(|target| !prism_daemon::has_running_work(&target)) {
            // On failure, a stale link remains.
            let _ = std::fs::remove_file(&link);
        }
        return;
    }
    if old_target.is_some_and(|to| to == data) {
        return;
    }
    if link.is_symlink() {
        // On failure, creating the link below fails and is logged.
        let _ = std::fs::remove_file(&link);
    }
    let linked = dirs::create_private(&base).and_then(|()| std::os::unix::fs::symlink(data, &link));
    if let Err(e) = linked {
        tracing::warn!(error = %e, "prismd end will need --data-dir to find this server's work");
    }
}

/// This account's data directories: the server and worker defaults, its service's, and those of local runs.
pub(crate) fn default_data_dirs() -> Result<Vec<PathBuf>, String> {
    let default_dir = [Mode::Bootstrap, Mode::Worker].map(default_data_dir);
    let runs = dirs::state().and_then(|state| std::fs::read_dir(state.join("run")).ok());
    let runs = runs.into_iter().flatten().flatten();
    let service_dir = dirs::server_base(false).map(|base| base.join(SERVICE_LINK).read_link());
    default_dir
        .into_iter()
        // An account without a home may have local runs but no server directory.
        .filter(|default_dir| default_dir.is_ok() || dirs::state().is_none())
        .chain(service_dir.into_iter().flatten().map(Ok))
        .chain(runs.map(|run| Ok(run.path().join("node"))))
        .collect()
}

/// Resolves a configured path against the configuration file's directory, so that it does not
/// depend on where `prismd` starts. A path that exists only relative to the working directory is
/// left unchanged.
pub(crate) fn resolve_config_path(dir: &Path, path: &Path) -> PathBuf {
    let resolved = dir.join(path);
    if path.starts_with("~") || path.exists() && !resolved.exists() {
        path.to_owned()
    } else {
        resolved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_relative_to_the_config_file() {
        let dir = Path::new("/etc/prism");
        for (path, place) in [
            ("data", "/etc/prism/data"),
            ("/srv/x", "/srv/x"),
            ("~/x", "~/x"),
        ] {
            assert_eq!(resolve_config_path(dir, Path::new(path)), Path::new(place));
        }
    }
}
