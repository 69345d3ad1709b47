//! Obtains delegated cgroups from the systemd user manager, because a login session's own cgroup is
//! not writable.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::cgroup;

/// How long what runs is to stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunLifetime {
    /// As long as the login it was begun in, at most.
    Login,
    /// Also after it. The user manager ends all that is its own when its user's last login ends, unless the user lingers.
    Longer,
}

/// A command that starts this program again under the user manager, for its arguments to be added; `None` where that is not needed, or
/// would end what is to stay.
pub fn under_user_manager(stay: RunLifetime) -> Option<Command> {
    let uid = rustix::process::getuid();
    if uid.is_root() || cgroup::can_create_cgroups() || !is_of_login(uid.as_raw()) {
        return None;
    }
    let runtime = PathBuf::from(format!("/run/user/{}", uid.as_raw()));
    if !runtime.join("systemd/private").exists()
        || stay == RunLifetime::Longer && !lingers(uid.as_raw())
    {
        return None;
    }
    let mut command = Command::new("systemd-run");
    command
        .args([
            "--user",
            "--scope",
            "--quiet",
            "--collect",
            "--description=Prism",
            "--",
        ])
        .arg(own_program())
        .env("XDG_RUNTIME_DIR", runtime);
    Some(command)
}

/// Whether this process belongs to a login of its user. What a service or a timer has begun under the same account must not end with one.
fn is_of_login(uid: u32) -> bool {
    let slice = format!("/user-{uid}.slice/");
    std::fs::read_to_string("/proc/self/cgroup").is_ok_and(|groups| groups.contains(&slice))
}

/// By a name that is this program's in another process too.
fn own_program() -> PathBuf {
    Path::new("/proc")
        .join(std::process::id().to_string())
        .join("exe")
}

/// Whether what a user's manager runs outlives the user's logins.
pub fn lingers(uid: u32) -> bool {
    let asked = Command::new("loginctl")
        .args([
            "show-user",
            &uid.to_string(),
            "--property=Linger",
            "--value",
        ])
        .stdin(Stdio::null())
        .output();
    asked.is_ok_and(|said| said.stdout.trim_ascii() == b"yes")
}

/// Whether this process is run by a user manager that ends with its user's last login.
pub fn ends_at_logout() -> bool {
    let uid = rustix::process::getuid().as_raw();
    let manager = format!("/user@{uid}.service/");
    std::fs::read_to_string("/proc/self/cgroup").is_ok_and(|groups| groups.contains(&manager))
        && !lingers(uid)
}

/// The same of this account's own service, if that runs.
pub fn own_server_ends_at_logout() -> bool {
    let uid = rustix::process::getuid().as_raw();
    let service = format!(
        "/sys/fs/cgroup/user.slice/user-{uid}.slice/user@{uid}.service/app.slice/prismd.service"
    );
    Path::new(&service).exists() && !lingers(uid)
}
