//! Hints about directories and shared memory for unsandboxed tasks.

use prism_api::TaskView;
use rustix::process::Signal;

use super::error_patterns::{NO_SOCKET, says};
use crate::dirs;
use crate::output::CliOutput;

/// Goes by how it ended. `ran_here`: without a server, so that its files were in this account's state.
pub(super) fn note_of_plain(task: &TaskView, ran_here: bool, out: &CliOutput) {
    let said = |list| {
        task.message
            .as_deref()
            .is_some_and(|message| says(message, list))
    };
    let is_denied = said(&["Permission denied"]);
    if is_denied && said(&["/tmp/prism-", "/dev/shm/prism-"]) {
        out.note("if the program switched user, it can no longer access the task's directories: work in /tmp and add --env TMPDIR=/tmp");
    }
    if is_denied
        && ran_here
        && let Some(state) = dirs::state().filter(|state| prism_sandbox::is_noexec(state))
    {
        out.note(&format!("tasks cannot run programs stored in {}, which is mounted noexec: set XDG_STATE_HOME to another directory", state.display()));
    }
    if said(NO_SOCKET) {
        out.note("an unsandboxed task's working and home directory paths are too long for Unix sockets: create sockets in $TMPDIR, or start the script with HOME=$TMPDIR");
    }
    let is_bus_error =
        task.signal == Some(Signal::BUS.as_raw()) || said(&["bus error", "Bus error"]);
    if is_bus_error && prism_sandbox::in_container() {
        out.note("a bus error can mean that /dev/shm is full (64 MB by default in Docker): docker run --shm-size=2g");
    }
}
