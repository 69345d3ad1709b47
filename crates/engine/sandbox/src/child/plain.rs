//! Starts an unsandboxed process in its parent's namespaces.

use std::os::fd::{AsFd, BorrowedFd};

use prism_runtime::{Isolation, Launch, Scratch};
use prism_sys::creds;
use prism_sys::process::{self, SingleThread};
use prism_sys::table::Entry;

use super::{
    ProcessLimits, Stdio, StepContext, WAKE_FD, file_size_limit, join_cgroup, run_and_exit,
};
use super::{inherited_umask, own_directory, program};

/// Becomes it. `grouped`: whether cgroups limit what runs. There is no other process to tell that the program runs, so the descriptor for
/// that is closed by the exec itself; see [`Stdio::exec_notifier`].
pub fn plain(
    (proof, entry, grouped): (SingleThread, &'static Entry, bool),
    joins: &[BorrowedFd<'_>],
    launch: &Launch,
    mut stdio: Stdio,
) -> ! {
    debug_assert_eq!(launch.isolation, Isolation::Plain);
    let begun = stdio.exec_notifier.take();
    run_and_exit(entry, || {
        join_cgroup(grouped, joins)?;
        let program = launch.program.as_ref().ok_or("no program")?;
        let each =
            ProcessLimits::unsandboxed(&launch.limits).with_disk_size(file_size_limit(launch));
        each.set(grouped)?;
        creds::umask(inherited_umask());
        let at_home = match &launch.scratch {
            Scratch::Disk { dir, .. } => Some(own_directory::enter(dir, launch, program)?),
            Scratch::Memory { .. } => {
                program::enter_working_dir(Some(program), &launch.files)?;
                None
            }
        };
        let mut plan = program::plan(at_home.as_ref().unwrap_or(program))?;
        plan.entry = Some(entry);
        plan.die_with_parent = true;
        let begun = begun
            .as_ref()
            .ok_or("the start notification pipe is missing")?;
        program::arrange_descriptors(begun.as_fd(), stdio, program.tty, None, true)?;
        each.set_open_files()?;
        prism_sys::stdio::close_on_exec(WAKE_FD).step("prepare the start notification pipe")?;
        entry.await_release();
        let error = process::exec(proof, &plan);
        Err(program::explain_spawn_error(program, &error))
    })
}
