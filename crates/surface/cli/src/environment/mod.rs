//! Hints for tasks that failed because they lack something the user's shell has: files, packages, programs,
//! memory or network access.

mod error_patterns;
mod installed;
mod limits;
mod sandbox;
mod shell;
mod unsandboxed;

use prism_api::routes;
use prism_client::ViewNotes;
use prism_spec::JobSpec;
use prism_types::{RunNote, RunNotes, TaskState};

use crate::listing::fetch_all;
use crate::missing_files::{NO_FILE, Origin};
use crate::output::CliOutput;
use crate::server::Server;
use error_patterns::{IN_PROJECT, NO_MODULE, says};
pub use installed::editable_sources;
use sandbox::note_of_sandbox;
use shell::{note_of_shell, own_packages, own_variable};

/// Says what a job lacked, going by the last words of the first task that failed.
pub async fn note_missing(
    server: &Server,
    job: &str,
    spec: &JobSpec,
    origin: &Origin,
    out: &CliOutput,
) {
    let failed = routes::JobTasks.at(job).query("state", TaskState::Failed);
    let Ok(list) = fetch_all(server, failed, 1).await else {
        return;
    };
    if let Some(task) = list.first() {
        let is_plain = server.runs_unsandboxed || !spec.isolation.is_isolated();
        let notes = task.run_notes();
        let message = task
            .message
            .as_deref()
            .map(|text| prism_diagnostics::error_summary::since_error(text, notes));
        limits::note_of_limits(spec, message, notes, server.is_embedded, out);
        note_missing_of(spec, is_plain, message, notes, origin, out);
        if is_plain {
            unsandboxed::note_of_plain(task, server.is_embedded, out);
        }
    }
}

/// One with an image, or without a sandbox, sees something else.
fn note_missing_of(
    spec: &JobSpec,
    is_plain: bool,
    message: Option<&str>,
    notes: RunNotes,
    origin: &Origin,
    out: &CliOutput,
) {
    let said = |list| message.is_some_and(|message| says(message, list));
    let paths = spec.volumes.iter().map(|volume| &volume.path);
    let named = paths.filter(|path| message.is_some_and(|m| m.contains(path.as_str())));
    if notes.has(RunNote::MountMissing)
        && let Some(path) = named.max_by_key(|path| path.len())
    {
        return out.note(&format!(
            "{path} does not exist on the node: volumes are not uploaded, and their symlinks are resolved on the submitting machine unless the volume is mounted at its own path; to use a directory of the node, start it with prismd --volume NAME=DIR and set `volumes: [{{name: NAME}}]`"
        ));
    }
    if said(NO_FILE) && said(&["/dev/fd/"]) {
        return out.note("<(…) creates a pipe in your shell, which tasks cannot read: write the data to a file, or quote the command: bash -c '… <(…)'");
    }
    if said(&["Device or resource busy"]) && !is_plain && !spec.volumes.is_empty() {
        return out.note("a mounted volume cannot be removed or replaced (as sed -i, gzip and mv do): mount its parent directory instead, or empty a directory with rm -rf out/*");
    }
    if let Some(name) = message.and_then(|message| own_variable(spec, message)) {
        out.note(&format!(
            "tasks do not inherit your shell's variables: add --env {name}"
        ));
    }
    for (words, folder) in IN_PROJECT {
        let is_shown = spec
            .volumes
            .iter()
            .any(|volume| volume.path.ends_with(folder));
        if said(words) && !is_shown && std::path::Path::new(folder).is_dir() {
            out.note(&format!("tasks run in their own directory, without {folder}: mount it with --volume {folder} (`volumes` in a job file)"));
        }
    }
    if let Some(hint) = message.and_then(|message| origin.hint(spec, message)) {
        out.note(&hint);
        return;
    }
    if said(&[NO_MODULE])
        && !spec.isolation.is_isolated()
        && let Some(flags) = own_packages(spec)
    {
        out.note(&format!("tasks do not inherit your home directory or variables; to use your Python packages, add {flags} or select an environment with `python: NAME` (--python)"));
    }
    note_of_shell(spec, message, out);
    if !is_plain {
        note_of_sandbox(spec, message, out);
    }
}
