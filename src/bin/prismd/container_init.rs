//! Detects whether `prismd` is its container's main process, whose exit kills all other processes.

use std::sync::atomic::{AtomicBool, Ordering};

/// Minimal init programs that run as a container's PID 1 and exit when its command does.
const INITS: [&str; 5] = [
    "docker-init",
    "tini",
    "dumb-init",
    "catatonit",
    "podman-init",
];

static IS_MAIN_PROCESS: AtomicBool = AtomicBool::new(false);

/// Whether this server's exit makes the kernel kill every process in the container.
pub(crate) fn is_main_process() -> bool {
    IS_MAIN_PROCESS.load(Ordering::Relaxed)
}

/// Whether this process is the first child of a minimal init, as with `docker run --init`. Later
/// children are adopted orphans.
fn is_main_child_of_init() -> bool {
    let read = |name| std::fs::read_to_string(format!("/proc/1/{name}")).unwrap_or_default();
    let (name, children) = (read("comm"), read("task/1/children"));
    let first = children.split(' ').next().and_then(|pid| pid.parse().ok());
    first == Some(std::process::id()) && INITS.iter().any(|init| name.starts_with(init))
}

/// Detects whether this is the container's main process, and acts as its init if needed. Returns
/// only in the server's process.
pub(crate) fn set_up() {
    // In a pod with a shared PID namespace, only the image can identify the main process.
    let is_declared_main = std::env::var("PRISM_CONTAINER_MAIN")
        .is_ok_and(|pid| pid == std::process::id().to_string());
    let is_pid_1 = std::process::id() == 1;
    IS_MAIN_PROCESS.store(
        is_pid_1 || is_declared_main || is_main_child_of_init(),
        Ordering::Relaxed,
    );
    prism_sys::init::fork_if_pid_one();
}
