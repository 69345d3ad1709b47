//! Hints for those whose task lacked what their own shell has: files, packages and programs of this machine, its memory, its network.

mod installed;
mod limits;
mod sandbox;
mod shell;
mod words;

use prism_api::{Op, TaskView};
use prism_client::Ask;
use prism_spec::{IsolationSpec, JobSpec};
use prism_types::TaskState;

use crate::listing::pages;
use crate::output::Out;
use crate::server::{Server, typed};
use crate::unsent::Origin;
use sandbox::note_of_sandbox;
use shell::{note_of_shell, own_packages, own_variable};
use words::{IN_PROJECT, NO_MODULE, NO_SOCKET, says};

/// Says what a job lacked, going by the last words of the first task that failed.
pub async fn note_missing(server: &Server, job: &str, spec: &JobSpec, origin: &Origin, out: &Out) {
    let failed = Ask::new(Op::JobTasks)
        .at(job)
        .query("state", TaskState::Failed);
    let Ok(list) = pages(server, &failed, 1).await else {
        return;
    };
    if let Ok(task) = typed::<TaskView>(&list["items"][0]) {
        let is_plain = server.runs_plain || spec.isolation != IsolationSpec::Sandbox;
        note_missing_of(spec, is_plain, task.message.as_deref(), origin, out);
        let is_denied = task
            .message
            .as_ref()
            .is_some_and(|message| says(message, &["Permission denied"]));
        if is_plain
            && is_denied
            && server.is_embedded
            && let Some(state) =
                crate::dirs::state().filter(|state| prism_sandbox::is_noexec(state))
        {
            out.note(&format!("no program that a task brings or makes can run in {}, which is mounted noexec: XDG_STATE_HOME names another place", state.display()));
        }
        let is_bus_error = task.signal == Some(rustix::process::Signal::BUS.as_raw())
            || task
                .message
                .is_some_and(|message| says(&message, &["bus error", "Bus error"]));
        if is_plain && is_bus_error && prism_sandbox::in_container() {
            out.note("a bus error may be a full /dev/shm, which Docker makes 64 MB unless told: docker run --shm-size=2g");
        }
    }
}

/// One with an image, or without a sandbox, sees something else.
fn note_missing_of(
    spec: &JobSpec,
    is_plain: bool,
    message: Option<&str>,
    origin: &Origin,
    out: &Out,
) {
    let said = |list| message.is_some_and(|message| says(message, list));
    let is_lacking =
        |path: &&String| message.is_some_and(|m| m.contains(&format!("show {path}: No such file")));
    if let Some(path) = spec
        .volumes
        .iter()
        .map(|volume| &volume.path)
        .find(is_lacking)
    {
        return out.note(&format!(
            "the node has no {path}: a volume is not sent, and unless it is shown at its own path, is looked for where its links lead on the machine that submits"
        ));
    }
    limits::note_of_limits(spec, message, out);
    if let Some(name) = message.and_then(|message| own_variable(spec, message)) {
        out.note(&format!(
            "a task has no variables of your shell: pass it on with --env {name}"
        ));
    }
    for (words, folder) in IN_PROJECT {
        let is_shown = spec
            .volumes
            .iter()
            .any(|volume| volume.path.ends_with(folder));
        if said(words) && !is_shown && std::path::Path::new(folder).is_dir() {
            out.note(&format!("a task has a directory of its own, without the {folder} of this one: show it with --volume {folder} (`volumes` in a job file)"));
        }
    }
    if let Some(hint) = message.and_then(|message| origin.hint(spec, message)) {
        out.note(&hint);
        return;
    }
    if said(&[NO_MODULE])
        && spec.isolation == IsolationSpec::None
        && let Some(flags) = own_packages(spec)
    {
        out.note(&format!("a task has neither your home nor your variables; it finds your packages of Python with {flags}"));
    }
    note_of_shell(spec, message, out);
    if is_plain && said(&["Permission denied"]) && said(&["/tmp/prism-"]) {
        out.note("if the program has become another user: a plain task's own folders are closed to those; work in /tmp, and add --env TMPDIR=/tmp");
    }
    if is_plain && said(NO_SOCKET) {
        out.note("a plain task's directory and home have too long a path for sockets: make them in $TMPDIR, or begin its script with HOME=$TMPDIR");
    }
    if !is_plain {
        note_of_sandbox(spec, message, out);
    }
}
