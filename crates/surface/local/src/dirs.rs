//! Configuration and state directories (XDG base directories) and their ownership. Shared with `prismd`, so
//! that both programs use the same paths.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Makes a directory and what is missing above it, for its owner alone. Beneath somebody's home they are that person's, also where root makes
/// them, as with `sudo -E`.
///
/// # Errors
/// The kernel's.
pub fn make_private(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let above = dir.parent().unwrap_or(Path::new("/"));
    make_private(above)?;
    match std::fs::DirBuilder::new().mode(0o700).create(dir) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => return Ok(()),
        made => made?,
    }
    let flags = rustix::fs::OFlags::DIRECTORY | rustix::fs::OFlags::NOFOLLOW;
    let mut options = std::fs::OpenOptions::new();
    let flags = flags.bits().cast_signed();
    let made = options.read(true).custom_flags(flags).open(dir)?;
    give_to_owner(&made, above);
    Ok(())
}

/// Gives what root has just made to whose directory it is in.
pub fn give_to_owner(made: &File, dir: &Path) {
    let Ok(owner) = std::fs::metadata(dir) else {
        return;
    };
    if rustix::process::geteuid().is_root() && owner.uid() != 0 {
        let (uid, gid) = (owner.uid(), owner.gid());
        let (uid, gid) = (
            rustix::fs::Uid::from_raw(uid),
            rustix::fs::Gid::from_raw(gid),
        );
        // Where that is not possible, it is root's, as it was.
        let _ = rustix::fs::fchown(made, Some(uid), Some(gid));
    }
}

/// `$XDG_CONFIG_HOME/prism`, or `~/.config/prism`.
pub fn config() -> Option<PathBuf> {
    told("XDG_CONFIG_HOME").or_else(|| {
        let config = home(".config")?;
        match config.exists() || is_writable(&config) {
            true => Some(config),
            false => own_beneath(&std::env::temp_dir())
                .or_else(config_on_volume)
                .or_else(|| own_beneath(Path::new(SHARED_MEMORY))),
        }
    })
}

/// This account's own on a volume that is for all; it may have one at the top from when that was not so.
fn config_on_volume() -> Option<PathBuf> {
    let top = volume()?.join("config");
    let own = rustix::process::geteuid().as_raw();
    match std::fs::metadata(&top).is_ok_and(|meta| meta.uid() == own) {
        true => Some(top),
        false => Some(own_part(volume()?).join("config")),
    }
}

/// `~/.config/prism`, if the variable names another place and this account may have a service, which does not see it.
pub fn usual_config() -> Option<PathBuf> {
    let has_service = Path::new("/run/systemd/system").exists()
        && prism_sandbox::has_user_unit()
        && !rustix::process::geteuid().is_root();
    let named = told("XDG_CONFIG_HOME").filter(|_| has_service)?;
    home(".config").filter(|usual| *usual != named)
}

/// `$XDG_STATE_HOME/prism`, or `~/.local/state/prism`. With another's home, as after `sudo -E`, root takes its own: that person could not go on
/// with what root has written.
pub fn state() -> Option<PathBuf> {
    let named = named_state().map(own_part);
    // The image's volume may be read-only or a server's. It is not left for another place once runs are kept there: they would begin anew.
    let is_of_use = |dir: &PathBuf| {
        told("XDG_STATE_HOME").is_some() || is_writable(dir) || dir.join("run").exists()
    };
    named.filter(is_of_use).or_else(|| {
        let state = home(".local/state")?;
        let own = rustix::process::geteuid();
        match own.is_root() {
            true if is_anothers(&state) => Some(PathBuf::from("/root").join(".local/state/prism")),
            _ if !is_writable(&state) => own_beneath(&std::env::temp_dir())
                .or_else(volume)
                .or_else(|| own_beneath(Path::new(SHARED_MEMORY))),
            _ => Some(state),
        }
    })
}

/// By the variable, or in Prism's image its volume. The image does not set the variable: other programs would follow it.
fn named_state() -> Option<PathBuf> {
    let is_image = || Path::new(SETTINGS_OF_IMAGE).exists() && Path::new(OF_MACHINE).exists();
    told("XDG_STATE_HOME").or_else(|| is_image().then(|| OF_MACHINE.into()))
}

/// The directory itself, or this account's own in it where it is one for all accounts, as the image's volume is.
fn own_part(dir: PathBuf) -> PathBuf {
    const FOR_ALL: u32 = 0o1002;
    let is_shared = std::fs::metadata(&dir).is_ok_and(|meta| meta.mode() & FOR_ALL == FOR_ALL);
    // A copy of the volume may have another mode.
    let uid = rustix::process::geteuid().as_raw();
    let was_shared = dir.join(format!("prism-{uid}")).exists();
    let own = (is_shared || was_shared).then(|| own_beneath(&dir));
    own.flatten().unwrap_or(dir)
}

/// Where packages put the settings of the machine's own server.
pub const SETTINGS: &str = "/etc/prism/prism.toml";
/// Where its data is, and the volume of the image.
pub const OF_MACHINE: &str = "/var/lib/prism";
/// Only the image has it.
const SETTINGS_OF_IMAGE: &str = "/usr/share/prism/container.toml";
/// What every container may write in.
const SHARED_MEMORY: &str = "/dev/shm";

/// The one place that may be written in a container whose root is read-only.
fn volume() -> Option<PathBuf> {
    Some(PathBuf::from(OF_MACHINE)).filter(|dir| is_writable(dir))
}

/// Beneath which this account's servers keep their data unless told otherwise.
///
/// # Errors
/// Why there is no such place.
pub fn of_servers(is_throwaway: bool) -> Result<PathBuf, String> {
    let root = rustix::process::geteuid().is_root();
    let base = if let Some(named) = named_state() {
        named
    } else if root {
        PathBuf::from(OF_MACHINE)
    } else {
        state().ok_or(
            "XDG_STATE_HOME is not set and there is no writable home directory: choose a data directory with --data-dir",
        )?
    };
    // What a server keeps must not go with a reboot or a container.
    let base = match is_temporary(&base) && !is_throwaway {
        false => base,
        true if is_writable(Path::new(OF_MACHINE)) => PathBuf::from(OF_MACHINE),
        true => {
            return Err(format!(
                "{}, and neither is {OF_MACHINE}: choose a data directory with --data-dir",
                why_temporary()
            ));
        }
    };
    Ok(base)
}

/// Why this account's state is not in its home. An engine makes the folders above a volume as root.
pub fn why_temporary() -> String {
    let own = rustix::process::geteuid().as_raw();
    let state = home(".local/state")
        .filter(|_| std::env::home_dir().is_some_and(|home| home.exists() && is_writable(&home)));
    let closed = state
        .as_deref()
        .and_then(|state| state.ancestors().find(|dir| dir.exists()));
    match closed.filter(|dir| !is_writable(dir)) {
        Some(dir) => format!(
            "{0} is not writable (as root: chown {own} {0})",
            dir.display()
        ),
        None => "this account's home directory is not writable".to_owned(),
    }
}

/// Whether this is root on a machine that has such settings.
pub fn has_settings() -> bool {
    rustix::process::geteuid().is_root() && Path::new(SETTINGS).exists()
}

/// Where the settings of the machine's own server put its data, for root, whose server that is.
pub fn of_settings() -> Option<PathBuf> {
    let settings: toml::Table = std::fs::read_to_string(SETTINGS).ok()?.parse().ok()?;
    let named = settings.get("data_dir")?.as_str()?;
    let data = match named.strip_prefix("~/") {
        Some(beneath) => std::env::home_dir()?.join(beneath),
        None => Path::new(SETTINGS).parent()?.join(named),
    };
    rustix::process::geteuid().is_root().then_some(data)
}

/// The link beside the usual places to the data of this account's service, where that is elsewhere.
pub const OF_SERVICE: &str = "service";

/// Where this account's server or worker keeps its data, if that is no usual place: by the environment, the machine's settings or its service.
pub fn named_data() -> Option<PathBuf> {
    let of_service = || {
        let base = of_servers(false).ok()?;
        let data = base.join(OF_SERVICE).read_link().ok()?;
        // The link outlasts a move back to a usual place while work is left there.
        let is_back = ["server", "worker"]
            .iter()
            .any(|usual| prism_daemon::is_running(&base.join(usual)));
        (!is_back || prism_daemon::is_running(&data)).then_some(data)
    };
    std::env::var_os("PRISM_DATA_DIR")
        .and_then(|dir| std::path::absolute(dir).ok())
        .or_else(of_settings)
        .or_else(|| of_service().filter(|data| data.exists()))
}

/// Whether the directory can be used or made. A number without an account, as in a container, has `/` for its home.
pub fn is_writable(dir: &Path) -> bool {
    let there = dir.ancestors().find(|dir| dir.exists());
    there.is_some_and(|dir| rustix::fs::access(dir, rustix::fs::Access::WRITE_OK).is_ok())
}

/// Says so if a directory, or something near its top, is closed to this account because another one has used it.
pub fn of_another(dir: &Path) -> Option<String> {
    let own = rustix::process::geteuid().as_raw();
    let owner = |path: &Path| Some(std::fs::metadata(path).ok()?.uid());
    // A file system that is read-only is so for everybody.
    let may = |path: &Path, access| {
        matches!(
            rustix::fs::access(path, access),
            Ok(()) | Err(rustix::io::Errno::ROFS)
        )
    };
    let closed = |path: &Path| !may(path, rustix::fs::Access::WRITE_OK);
    let entries = |dir: &Path| {
        let all = std::fs::read_dir(dir).into_iter().flatten().flatten();
        all.map(|entry| entry.path())
    };
    let nearest = dir.ancestors().find(|path| path.exists())?;
    // What is only missing, beneath a folder that all may enter, is nobody's; and that folder may be the system's.
    if nearest != dir && may(nearest, rustix::fs::Access::EXEC_OK) {
        let uid = owner(nearest).filter(|uid| *uid != own && closed(nearest))?;
        let first = dir.ancestors().find(|dir| dir.parent() == Some(nearest))?;
        return Some(format!(
            "{} belongs to uid {uid}, but you are uid {own}: as root, run install -d -o {own} {}",
            nearest.display(),
            first.display()
        ));
    }
    // Files of sandboxes belong to further ids of the account, so within only root's count.
    let mut within = entries(dir).flat_map(|path| entries(&path).chain([path]));
    let (path, uid) = match owner(nearest)? {
        uid if uid != own && closed(nearest) => (nearest.to_owned(), uid),
        _ if let Some(found) = supervisor_of_another(dir) => found,
        _ => (
            within.find(|path| owner(path) == Some(0) && closed(path))?,
            0,
        ),
    };
    Some(format!(
        "{} belongs to uid {uid}, but you are uid {own}: run as that user, or as root run chown -R {own}:{} {} (this also resets file ownership inside sandboxes)",
        path.display(),
        rustix::process::getegid().as_raw(),
        nearest.display()
    ))
}

/// The link on the way to a directory that leads nowhere.
pub fn dead_link(data: &Path) -> Option<String> {
    let leads_nowhere = |dir: &&Path| dir.try_exists().is_ok_and(|there| !there);
    let mut missing = data.ancestors().filter(leads_nowhere);
    let (link, to) = missing.find_map(|dir| Some((dir, dir.read_link().ok()?)))?;
    Some(format!(
        "{} is a link to {}, which does not exist",
        link.display(),
        to.display()
    ))
}

/// The directory of the supervisor of this data and its owner, if that is another account. It has to be one's own, whatever its mode.
pub fn supervisor_of_another(data: &Path) -> Option<(PathBuf, u32)> {
    let own = rustix::process::geteuid().as_raw();
    let dir = data.join("supervisor");
    let uid = std::fs::metadata(&dir).ok()?.uid();
    (own != 0 && uid != own).then_some((dir, uid))
}

/// A directory of this account among the temporary ones, unless another has taken its name.
fn own_beneath(temporary: &Path) -> Option<PathBuf> {
    let uid = rustix::process::geteuid().as_raw();
    let dir = temporary.join(format!("prism-{uid}"));
    let _ = std::fs::DirBuilder::new().mode(0o700).create(&dir);
    let meta = std::fs::symlink_metadata(&dir).ok()?;
    let is_ours = meta.is_dir() && meta.uid() == uid && meta.mode() & 0o022 == 0;
    is_ours.then_some(dir)
}

/// Whether what an account keeps will not be there for long, as its home cannot be written to.
pub fn is_temporary(state: &Path) -> bool {
    let own = rustix::process::geteuid().as_raw();
    [std::env::temp_dir(), SHARED_MEMORY.into()]
        .iter()
        .any(|dir| state.starts_with(dir.join(format!("prism-{own}"))))
}

/// Whether the directory, or the nearest one above it that is there, belongs to another account than root.
fn is_anothers(dir: &Path) -> bool {
    let there = dir.ancestors().find_map(|dir| std::fs::metadata(dir).ok());
    there.is_some_and(|dir| dir.uid() != 0)
}

/// Whether this account has not been told this yet; from now on it has. Where nothing can be kept, it is told again.
pub fn first_time(what: &str) -> bool {
    let told = state().map(|state| state.join("told"));
    let is_new = |told: PathBuf| {
        make_private(&told)?;
        File::create_new(told.join(what))
    };
    !told.is_some_and(|told| is_new(told).is_err_and(|e| e.kind() == io::ErrorKind::AlreadyExists))
}

/// The directory for Prism in the one that a variable of the specification names, if it names one.
pub fn told(variable: &str) -> Option<PathBuf> {
    ours(std::env::var_os(variable))
}

/// A relative path is ignored, as the specification asks: it would mean another directory wherever the program is started.
fn ours(value: Option<OsString>) -> Option<PathBuf> {
    let base = value.map(PathBuf::from).filter(|p| p.is_absolute());
    base.map(|p| p.join("prism"))
}

fn home(beneath: &str) -> Option<PathBuf> {
    let home = std::env::home_dir().filter(|p| p.is_absolute());
    home.map(|h| h.join(beneath).join("prism"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absolute_paths_count() {
        let of = |value: &str| ours(Some(value.into()));
        assert_eq!(of("/a/state"), Some("/a/state/prism".into()));
        for ignored in ["", "state", "./state", "../state", "~/state"] {
            assert_eq!(of(ignored), None, "{ignored:?}");
        }
        assert_eq!(ours(None), None);
    }

    #[test]
    fn an_account_keeps_its_part_of_a_volume_whose_mode_has_changed() {
        use std::os::unix::fs::PermissionsExt;
        let volume = tempfile::tempdir().unwrap();
        let with_mode = |mode| {
            std::fs::set_permissions(&volume, std::fs::Permissions::from_mode(mode)).unwrap();
            own_part(volume.path().to_owned())
        };
        assert_eq!(with_mode(0o755), volume.path());
        let own = with_mode(0o1777);
        assert_ne!(own, volume.path());
        assert_eq!(with_mode(0o755), own);
    }

    #[test]
    fn the_owner_of_what_is_not_there_yet_is_that_of_what_is() {
        if !rustix::process::geteuid().is_root() {
            prism_test_kit::skip_optional!("needs root");
        }
        let home = tempfile::tempdir().unwrap();
        let state = home.path().join(".local/state/prism");
        assert!(!is_anothers(&state));
        std::os::unix::fs::chown(home.path(), Some(1000), None).unwrap();
        assert!(is_anothers(&state));
    }
}
