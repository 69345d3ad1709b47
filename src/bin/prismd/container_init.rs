//! Detects whether `prismd` is its container's main process, whose exit kills all other processes.

use std::sync::atomic::{AtomicBool, Ordering};

/// Small programs that are a container's first process in place of its command, and end when that does.
const INITS: [&str; 5] = [
    "docker-init",
    "tini",
    "dumb-init",
    "catatonit",
    "podman-init",
];

static ENDS_ALL: AtomicBool = AtomicBool::new(false);

/// Whether the kernel kills all that runs when this server ends.
pub(crate) fn ends_all() -> bool {
    ENDS_ALL.load(Ordering::Relaxed)
}

/// As with `docker run --init`. Its later children are those that others have left behind.
fn is_what_init_waits_for() -> bool {
    let read = |name| std::fs::read_to_string(format!("/proc/1/{name}")).unwrap_or_default();
    let (name, children) = (read("comm"), read("task/1/children"));
    let first = children.split(' ').next().and_then(|pid| pid.parse().ok());
    first == Some(std::process::id()) && INITS.iter().any(|init| name.starts_with(init))
}

/// Comes back in the server's process.
pub(crate) fn stand_in_front() {
    // In a pod whose containers share their processes only the image can tell.
    let is_named = std::env::var("PRISM_CONTAINER_MAIN")
        .is_ok_and(|pid| pid == std::process::id().to_string());
    let is_first = std::process::id() == 1;
    ENDS_ALL.store(
        is_first || is_named || is_what_init_waits_for(),
        Ordering::Relaxed,
    );
    prism_sys::init::stand_in_front();
}
