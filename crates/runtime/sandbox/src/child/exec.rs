//! Starts a command in a sandbox that is already running.

use std::os::fd::{AsFd, BorrowedFd};

use prism_runtime::{ProcessSettings, Program};
use prism_sys::{creds, process};
use serde::{Deserialize, Serialize};

use super::harden::{self, ProcessRole};
use super::{
    Context, ProcessLimits, SetupResult, Stdio, StepContext, UNSHARED_NAMESPACES, agent_socket,
    join_cgroup, login, program, root, run_and_exit, ulimits, user,
};

/// The sandbox that a command joins.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExecTarget {
    /// Host PID of the sandbox's init process.
    pub init: u32,
    /// Limits for the command.
    pub limits: ProcessLimits,
    /// Set if it was launched with [`prism_runtime::WorkloadOptions`].
    pub workload: Option<Box<ProcessSettings>>,
    /// See [`super::uses_host_files`].
    pub uses_host_files: bool,
    /// See [`prism_runtime::Launch::forbids_setuid`].
    pub forbids_setuid: bool,
    /// The OOM score of its commands, if it may use memory that it has not reserved.
    pub oom_score: Option<u64>,
}

/// Starts a program in an existing sandbox as a child of the supervisor, then exits.
pub fn exec(
    ctx: &Context<'_>,
    target: &ExecTarget,
    join_files: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> ! {
    run_and_exit(ctx.entry, || {
        enter_sandbox(ctx, target, join_files, program, stdio)
    })
}

/// Like [`exec`], but returns, for use in a child that shares a spawner's memory.
pub fn enter_sandbox(
    ctx: &Context<'_>,
    target: &ExecTarget,
    join_files: &[BorrowedFd<'_>],
    program: &Program,
    stdio: Stdio,
) -> SetupResult<()> {
    creds::umask(0);
    join_cgroup(ctx.has_cgroups, join_files)?;
    if let Some(score) = target.oom_score {
        // This protects reserved work if memory runs out faster than the supervisor can react.
        crate::oom_score::raise_to(score);
    }
    let rlimits = match &target.workload {
        Some(settings) => ulimits::prepare(settings, target.limits, ctx.has_cgroups)?,
        None => target.limits,
    };
    let (program, hides_socket) = agent_socket::strip_marker(program);
    let program = &*program;
    join_sandbox(ctx, target.init, hides_socket)?;
    creds::become_root_inside(ctx.user.is_some() && target.uses_host_files)
        .step("become root in the sandbox")?;
    if target.forbids_setuid {
        harden::forbid_setuid()?;
    }
    std::env::set_current_dir("/").step("enter the root")?;
    let login = login::prepare(program)?;
    let (user, program) =
        &user::resolve(login.as_ref().unwrap_or(program), target.workload.is_some())?;
    program::enter_working_dir(Some(program), &[])?;
    process::set_dumpable(false);
    rlimits.set(ctx.has_cgroups)?;
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    plan.sibling = true;
    plan.leads_session = login.is_none() || plan.terminal;
    if !plan.leads_session {
        let session = rustix::process::setsid().step("start a session")?;
        ctx.entry
            .set_session(session.as_raw_nonzero().get().cast_unsigned());
    }
    // Where a full disk is expected, make the write fail instead of killing the program.
    plan.ignores_sigxfsz = rlimits.writes == Some(0)
        || program
            .env
            .iter()
            .any(|(name, _)| name == prism_types::DISK_VARIABLE);
    plan.die_with_parent = true;
    program::arrange_descriptors(ctx.wake.fd(), stdio, program.tty, None, true)?;
    rlimits.set_open_files()?;
    match (&target.workload, user.as_ref()) {
        (Some(settings), user) => {
            harden::harden_workload(ctx, ProcessRole::Program, settings, user)?
        }
        (None, Some(user)) => harden::harden_as_user(ctx, user)?,
        (None, None) => harden::harden(ctx, ProcessRole::Program)?,
    }
    if hides_socket {
        agent_socket::confine(ctx)?;
    }
    let pid = process::spawn(ctx.single_thread, &plan)
        .map_err(|e| program::explain_spawn_error(program, &e))?;
    ctx.entry.set_running(pid);
    ctx.wake.write();
    Ok(())
}

fn join_sandbox(ctx: &Context<'_>, init: u32, hides_socket: bool) -> SetupResult<()> {
    let target = process::pidfd(init).step("find the sandbox")?;
    let kinds =
        UNSHARED_NAMESPACES & !libc::CLONE_NEWCGROUP | libc::CLONE_NEWPID | libc::CLONE_NEWNET;
    process::join_namespaces(ctx.single_thread, target.as_fd(), kinds).step("join the sandbox")?;
    // The sandbox's cgroup namespace predates its cgroup, so joining it would reveal the host's cgroup path.
    process::unshare(ctx.single_thread, libc::CLONE_NEWCGROUP).step("hide the cgroup's path")?;
    root::ensure_devpts()?;
    if hides_socket {
        agent_socket::hide(ctx)?;
    }
    process::join_namespaces(ctx.single_thread, target.as_fd(), libc::CLONE_NEWUSER)
        .step("join the user namespace")
}
