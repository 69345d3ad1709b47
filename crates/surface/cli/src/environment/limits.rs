//! Hints for tasks that hit a memory, thread or process limit.

use prism_spec::JobSpec;
use prism_types::{RunNote, RunNotes};

use super::error_patterns::{NO_MEMORY, NO_PROCESS, NO_SHADOW, NO_THREAD, says};
use crate::output::{CliOutput, human};

/// Names the limit that its last words speak of. Those of this shell count only if it `ran_here`, without a server.
pub(super) fn note_of_limits(
    spec: &JobSpec,
    message: Option<&str>,
    notes: RunNotes,
    ran_here: bool,
    out: &CliOutput,
) {
    let said = |list| message.is_some_and(|message| says(message, list));
    if said(NO_MEMORY) && ran_here && crate::ulimits::allow_less_than(spec.resources.memory.0) {
        out.note(
            "this shell limits tasks to less memory than the job requests: check ulimit -v and -d",
        );
    } else if said(NO_MEMORY) {
        out.note(&format!(
            "each task is limited to {} of memory: raise the limit with --memory, or `resources.memory` in a job file",
            human::size(spec.resources.memory.0)
        ));
    }
    if said(NO_SHADOW) {
        out.note("without cgroups, reserved memory counts towards the limit, and sanitizers reserve terabytes: use a machine where `prismctl doctor` reports `cgroup-memory` as ok");
    }
    // Where the node names the limit that was hit, no other is guessed.
    if notes.has(RunNote::SharedProcessLimit) {
        return;
    }
    if notes.has(RunNote::ProcessLimit) {
        return out.note("raise `pids` in the job file to allow more processes and threads");
    }
    if said(NO_THREAD) {
        out.note(&format!(
            "each task is limited to {} processes and threads (`pids`); without cgroups, each thread also uses {} (ulimit -s) of the task's {} of memory (--memory)",
            spec.pids,
            human::size(rustix::process::getrlimit(rustix::process::Resource::Stack).current.unwrap_or(8 << 20)),
            human::size(spec.resources.memory.0)
        ));
    }
    let most = rustix::process::getrlimit(rustix::process::Resource::Nproc).current;
    if let Some(most) = most.filter(|most| *most < 2 * u64::from(spec.pids))
        && (said(NO_THREAD) || said(NO_PROCESS))
        && !rustix::process::geteuid().is_root()
    {
        out.note(&format!("on this machine your account is limited to {most} processes and threads in total (ulimit -u, /etc/security/limits.conf)"));
    }
}
