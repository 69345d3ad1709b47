//! The first process of a container. What others leave behind there becomes its child, and stays a zombie unless it is reaped; and signals
//! that it does not handle are dropped. So where `prismd` is that process, it does only this, and the server is its child.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use prism_sys::process::{self, Fork, SingleThread};
use tokio::signal::unix::{SignalKind, signal};

/// Passed on to the server.
const SIGNALS: [SignalKind; 4] = [
    SignalKind::terminate(),
    SignalKind::interrupt(),
    SignalKind::hangup(),
    SignalKind::quit(),
];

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

/// Comes back in the server's process; in the first one with the status to end with.
pub(crate) fn stand_in_front() -> Option<ExitCode> {
    // In a pod whose containers share their processes only the image can tell.
    let is_named = std::env::var("PRISM_CONTAINER_MAIN")
        .is_ok_and(|pid| pid == std::process::id().to_string());
    let is_first = std::process::id() == 1;
    ENDS_ALL.store(
        is_first || is_named || is_what_init_waits_for(),
        Ordering::Relaxed,
    );
    if !is_first {
        return None;
    }
    // Without it, the server is the first process, as it would be anywhere else.
    let proof = SingleThread::prove().ok()?;
    let Ok(Fork::Parent(server)) = process::fork(proof, 0, None) else {
        return None;
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let status = runtime.and_then(|runtime| runtime.block_on(until_over(server)));
    Some(status.map_or(ExitCode::FAILURE, ExitCode::from))
}

async fn until_over(server: u32) -> std::io::Result<u8> {
    for kind in SIGNALS {
        let mut asked = signal(kind)?;
        tokio::spawn(async move {
            while asked.recv().await.is_some() {
                let _it_is_over = process::kill(server.cast_signed(), kind.as_raw_value());
            }
        });
    }
    let mut ended = signal(SignalKind::child())?;
    loop {
        while let Some(child) = process::reap(None, false)? {
            if child.pid == server {
                let status = std::os::unix::process::ExitStatusExt::from_raw(child.status);
                return Ok(code(status));
            }
        }
        ended.recv().await;
    }
}

/// As a shell tells of it.
fn code(status: std::process::ExitStatus) -> u8 {
    use std::os::unix::process::ExitStatusExt;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
