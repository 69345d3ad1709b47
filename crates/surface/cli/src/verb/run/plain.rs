//! What is otherwise for a job that runs as plain processes, as far as the job shows that it matters.

use std::path::Path;

use prism_sandbox::{is_in_machines_work, work_paths};
use prism_spec::{JobSpec, Submission, TASK_DIR};
use prism_types::JobId;

use crate::output::Out;

/// Larger files are data, and no scripts or settings.
const SCRIPT_MAX: usize = 256 << 10;

pub fn note_differences(submission: &Submission, out: &Out) {
    if submission
        .spec
        .volumes
        .iter()
        .any(|volume| !volume.at.ends_with(prism_spec::LARGE_INPUT))
    {
        out.note("to a plain process a volume is a link, and never read-only: write `data/` for `find`, `-h` for `tar`, and `-L` for `cp`, whose copy is else the original");
    }
    let names_it = |file: &&prism_spec::FileSpec| {
        let content = submission.blobs.get(&file.sha256);
        let script = content.filter(|content| content.len() <= SCRIPT_MAX);
        script.is_some_and(|script| work_paths(&String::from_utf8_lossy(script)).count() > 0)
    };
    if let Some(file) = submission.spec.files.iter().find(names_it) {
        out.note(&format!(
            "{} names {TASK_DIR}, which to a plain process is this machine's own, without the task's files and volumes: write relative paths, or $HOME",
            file.path
        ));
    }
    if Path::new(TASK_DIR).exists() {
        note_which_work_is_meant(&submission.spec, out);
    }
}

/// Which `/work` the command means, on a machine that has one.
fn note_which_work_is_meant(spec: &JobSpec, out: &Out) {
    let Some(command) = spec.command_of(0, JobId::new(0, 0), 1) else {
        return;
    };
    let told = command.argv.iter().chain(spec.env.values());
    let names = told.flat_map(|text| work_paths(text).map(|(_, name)| name));
    let (machines, own): (Vec<_>, Vec<_>) = names
        .filter(|name| !spec.brings(name))
        .partition(|name| is_in_machines_work(name));
    if let Some(name) = machines.first() {
        out.note(&format!(
            "{TASK_DIR}/{name} is this machine's, and the same for all tasks"
        ));
    }
    if let Some(name) = own.first() {
        out.note(&format!(
            "{TASK_DIR}/{name} is each task's own and goes with it, though this machine has a {TASK_DIR}: what is to stay belongs in a --volume"
        ));
    }
}

/// Refuses volumes that only a sandbox can be shown.
///
/// # Errors
/// The first.
pub fn can_see_volumes(spec: &JobSpec) -> Result<(), String> {
    let mut volumes = spec.volumes.iter().enumerate();
    match volumes.find(|(_, v)| v.at != v.path && !Path::new(&v.at).starts_with(TASK_DIR)) {
        None => Ok(()),
        Some((n, volume)) => Err(format!(
            "volumes[{n}]: a plain process cannot be shown {} at {}: leave the place out, and name it by its relative path in the command; or name it by its own",
            volume.path, volume.at
        )),
    }
}
