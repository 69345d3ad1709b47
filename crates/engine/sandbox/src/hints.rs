//! What a person can do where no sandbox can be made, by what kind of place this seems to be.

use std::path::Path;

use rustix::fs::StatVfsMountFlags;

use crate::container::in_container;

/// Where a command for a task's processes or files is to be given.
pub fn where_it_ran() -> &'static str {
    match in_container() {
        true => "in the container that it ran in",
        false => "on the machine that it ran on",
    }
}

/// What is lost where a sandbox cannot have its files on disk.
pub const NO_DISK: &str = "no sandboxes that live on, and no tasks with `resources.disk`; an overlay cannot lie on every file system: in a \
                           container mount a volume that this account may write (docker run -v, or an emptyDir) at the data directory, or name one: with PRISM_DATA_DIR for a server, with XDG_STATE_HOME for `prismctl run` too";

/// What to do where a sandbox is made, and finds no programs.
pub const NO_TOOLS: &str = "sandboxes see the programs of this machine or image, and are tried with sh, grep and coreutils: install these, or \
                            begin the image with one that has them, such as debian:stable-slim";

/// What to do where a sandbox is made, and its program cannot work with files.
pub const NO_FILES: &str = "a sandbox is made, but cannot use its files: keep the data in a plain folder of a local file system (XDG_STATE_HOME, prismd --data-dir)";

const CONTAINER: &str = "no sandbox can be made; allow this container to make them: docker run --security-opt seccomp=unconfined \
                         --security-opt apparmor=unconfined --security-opt systempaths=unconfined, in a pod's securityContext \
                         `seccompProfile: {type: Unconfined}` and `appArmorProfile: {type: Unconfined}`; or \
                         run plain processes: `prismctl run` does, and a server with --allow-plain for jobs with `isolation: none`";

const UNFILTERED: &str = "no sandbox can be made, though this container has no filter of system calls: it may need docker run \
                          --security-opt apparmor=unconfined (`appArmorProfile: {type: Unconfined}`), or it is a chroot, as of buildah --isolation chroot; or \
                          run plain processes: `prismctl run` does, and a server with --allow-plain for jobs with `isolation: none`";

const APPARMOR: &str = "no sandbox can be made; this distribution lets only programs with an AppArmor profile make user namespaces: install the \
                        prism package, which brings one, or allow all: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0";

const USERNS: &str = "no sandbox can be made by an ordinary account; allow user namespaces: sudo sysctl kernel.unprivileged_userns_clone=1";

const OLD: &str = "no sandbox can be made by an ordinary account before Linux 5.11; run it as root, or plain processes: `prismctl run` does, and \
                   a server with --allow-plain for jobs with `isolation: none`";

const NONE: &str = "no sandbox can be made; this machine allows no user namespaces, as some guides to hardening ask for: sudo sysctl \
                    user.max_user_namespaces=15000 (for a container, on its host), or run plain processes: `prismctl run` does, and a server with --allow-plain for jobs with \
                    `isolation: none`";

const CHROOT: &str = "no sandbox can be made; this is a chroot, where the kernel allows no user namespaces: start Prism outside of it, or enter the \
                      directory as containers do, by pivot_root (systemd-nspawn -D DIR); or run plain processes: `prismctl run` does, and a server \
                      with --allow-plain for jobs with `isolation: none`";

/// Why there are no sandboxes where the data is in a home whose key is in the keyring of the login.
pub const NO_KEY: &str =
    "its data is encrypted with a key of this login (fscrypt v1), which sandboxes are not given";

/// What to do then.
pub const NO_KEY_ADVICE: &str = "no sandbox can be made; keep the data (XDG_STATE_HOME, prismd --data-dir) and volumes elsewhere, or move to fscrypt v2";

/// What to do where no program may be run in the data directory.
pub const ELSEWHERE: &str =
    "mount it with exec, or keep the data elsewhere (XDG_STATE_HOME, prismd --data-dir)";

const FILTER: &str = "no sandbox can be made; this process has a filter of system calls (seccomp), as a container, a Flatpak or a service with \
                      RestrictNamespaces=, ProtectHostname= or SystemCallFilter= has: lift it, or run plain processes: `prismctl run` does, and a server with \
                      --allow-plain for jobs with `isolation: none`";

const EMULATED: &str = "no sandbox can be made under an emulator of another processor: build Prism or its image for this machine's, or run \
                        plain processes: `prismctl run` does, and a server with --allow-plain for jobs with `isolation: none`";

const OTHER: &str = "no sandbox can be made; what is missing below says why";

/// What is lost without any sandbox, and what would help.
pub fn no_sandbox() -> String {
    let is = |path: &str, value: &str| {
        std::fs::read_to_string(Path::new("/proc/sys").join(path))
            .is_ok_and(|found| found.trim() == value)
    };
    let user = !rustix::process::getuid().is_root() || !is_first_namespace();
    if let Some(setting) = forbidden_namespace() {
        return format!(
            "no sandbox can be made; this machine allows no such namespace, as some guides to hardening ask for: sudo sysctl {setting}=15000"
        );
    }
    let hint = if prism_sys::process::is_emulated() {
        EMULATED
    } else if in_chroot() {
        CHROOT
    } else if is("user/max_user_namespaces", "0") {
        NONE
    } else if in_container() && !has_filter() {
        UNFILTERED
    } else if in_container() {
        CONTAINER
    } else if user && is("kernel/apparmor_restrict_unprivileged_userns", "1") {
        APPARMOR
    } else if user && is("kernel/unprivileged_userns_clone", "0") {
        USERNS
    } else if user && is_older_than((5, 11)) {
        OLD
    } else if has_filter() {
        FILTER
    } else {
        OTHER
    };
    hint.to_owned()
}

/// Whether accounts have a service for a server of their own, which cargo does not install.
pub fn has_user_unit() -> bool {
    Path::new("/usr/lib/systemd/user/prismd.service").exists()
}

/// What would bring control groups.
pub fn no_groups() -> &'static str {
    let of_kernel = std::fs::read_to_string("/sys/fs/cgroup/cgroup.controllers");
    let has_systemd = Path::new("/run/systemd/system").exists() && of_kernel.is_ok();
    if in_container() {
        "the container's own limits still hold for all together; limits for each take a /sys/fs/cgroup that may be written"
    } else if of_kernel.is_ok_and(|all| !all.split_whitespace().any(|c| c == "memory")) {
        "this kernel runs without its memory controller: add cgroup_enable=memory to its command line (/boot/firmware/cmdline.txt on a Raspberry Pi), take cgroup_disable=memory out, and reboot"
    } else if has_systemd && !has_user_unit() {
        "systemd gives groups to a real login (not su, sudo -u or cron) and to a service with Delegate=yes"
    } else if has_systemd {
        "systemd gives groups to a real login (not su, sudo -u or cron), to a service with Delegate=yes, and to an account's own server: sudo loginctl enable-linger $(id -un); XDG_RUNTIME_DIR=/run/user/$(id -u) systemctl --user enable --now prismd"
    } else {
        "hand down a control group that may be written"
    }
}

/// What to add where a process of ours has died with this wait status.
pub fn how_it_died(status: Option<i32>) -> String {
    match status.filter(|raw| libc::WIFSIGNALED(*raw)).map(|raw| libc::WTERMSIG(raw)) {
        Some(libc::SIGSYS) => ": a filter of system calls killed it, as a service's SystemCallFilter= does (systemctl cat prismd); sandboxes are made with calls that it forbids".to_owned(),
        Some(signal) => format!(": {}", prism_types::signal_text(signal)),
        None => String::new(),
    }
}

/// What to add to an error that a service's filter of system calls may be the cause of.
pub fn of_refusal(error: &str) -> &'static str {
    match error.contains("Operation not permitted") && has_filter() && !in_container() {
        true => {
            "; RestrictSUIDSGID= or SystemCallFilter= of a service forbids that (systemctl cat prismd)"
        }
        false => "",
    }
}

/// The setting that forbids a kind of namespace, other than those of users.
fn forbidden_namespace() -> Option<String> {
    let all =
        ["cgroup", "ipc", "mnt", "net", "pid", "uts"].map(|kind| format!("max_{kind}_namespaces"));
    let is_zero = |name: &String| {
        std::fs::read_to_string(Path::new("/proc/sys/user").join(name))
            .is_ok_and(|most| most.trim() == "0")
    };
    all.into_iter()
        .find(is_zero)
        .map(|name| format!("user.{name}"))
}

/// Why a namespace was not made. The kernel says "no space" of a limit on their number.
pub fn of_namespace(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::StorageFull => "no more are allowed (user.max_*_namespaces)".to_owned(),
        _ => error.to_string(),
    }
}

/// Why another namespace was refused.
pub const NO_MORE_NAMESPACES: &str = "no more are allowed (user.max_user_namespaces)";

/// Why there can be no user namespace. The kernel says "no space" of a limit on their number.
pub fn no_user_namespace(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::StorageFull => {
            format!("make a user namespace: {NO_MORE_NAMESPACES}")
        }
        std::io::ErrorKind::PermissionDenied if in_chroot() => {
            "make a user namespace: the kernel allows none in a chroot".to_owned()
        }
        std::io::ErrorKind::PermissionDenied if lacks_setfcap() && !in_container() => {
            "make a user namespace: root has no CAP_SETFCAP here, which the kernel asks for: leave CapabilityBoundingSet= out of the service \
             (systemctl cat prismd)"
                .to_owned()
        }
        std::io::ErrorKind::PermissionDenied if lacks_setfcap() => {
            "make a user namespace: root has no CAP_SETFCAP here, which the kernel asks for: docker run --cap-add=SETFCAP, in a pod's \
             securityContext `capabilities: {add: [SETFCAP]}`"
                .to_owned()
        }
        _ => format!("make a user namespace: {error}"),
    }
}

/// Whether this is root without the power to be root in a namespace of its own.
fn lacks_setfcap() -> bool {
    const SETFCAP: u32 = 31;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let has = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let has = has.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    rustix::process::geteuid().is_root() && has.is_some_and(|bits| bits & (1 << SETFCAP) == 0)
}

/// Whether all ids of the host are there, as in no user namespace but its own.
fn is_first_namespace() -> bool {
    std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.contains("4294967295"))
}

/// Why no supervisor can begin here: it is this program started again, and reads `/proc`.
pub fn no_supervisor() -> Option<&'static str> {
    if Path::new("/proc/self").symlink_metadata().is_err() {
        return Some("/proc is not mounted here: mount -t proc proc /proc");
    }
    if !Path::new("/proc/meminfo").exists() {
        return Some(
            "/proc shows only processes here, and nothing of the machine and its memory: leave out ProcSubset=pid of the service, or subset=pid of the mount",
        );
    }
    let program = std::fs::read_link("/proc/self/exe").ok()?;
    let name = program.file_name()?.to_str()?;
    (name.starts_with("ld-") && name.contains(".so")).then_some(
        "Prism was started through a loader, and cannot start itself again: run it directly; the package and the archive need glibc 2.31 only",
    )
}

/// Whether no program may be run from the file system of a path.
pub fn is_noexec(path: &Path) -> bool {
    let flags = rustix::fs::statvfs(path).map(|found| found.f_flag);
    flags.is_ok_and(|flags| flags.contains(StatVfsMountFlags::NOEXEC))
}

/// What a plain process with its files beneath `data` may have lacked: a shell ends with 126 where it may not run a program.
pub fn of_status(exit: prism_types::ExitStatus, data: &Path) -> Option<String> {
    (exit == prism_types::ExitStatus::Code(126) && is_noexec(data))
        .then(|| format!("its files are on a file system that is mounted noexec; {ELSEWHERE}"))
}

/// Whether the root directory is another one than that of the mount namespace: then it is no mount of its own, or the first process has
/// another.
fn in_chroot() -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let is_mount = |line: &str| line.split(' ').nth(4) == Some("/");
    if !mounts.is_empty() && !mounts.lines().any(is_mount) {
        return true;
    }
    let same = |what: &str| {
        let [own, first] = ["self", "1"].map(|whose| {
            let found = rustix::fs::stat(format!("/proc/{whose}/{what}")).ok()?;
            Some((found.st_dev, found.st_ino))
        });
        own.zip(first).map(|(own, first)| own == first)
    };
    same("ns/mnt") == Some(true) && same("root") == Some(false)
}

fn has_filter() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().any(|line| line == "Seccomp:\t2")
}

fn is_older_than(version: (u32, u32)) -> bool {
    let uname = rustix::system::uname();
    let release = uname.release().to_string_lossy();
    let mut numbers = release.split(['.', '-']).map(|n| n.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < version
}
