//! The first process of a sandbox, which builds the sandbox and starts its program.

use std::os::fd::{AsFd, BorrowedFd};

use prism_runtime::{Isolation, Launch};
use prism_sys::sibling::NextProgram;
use prism_sys::{creds, first, process};

use super::harden::{self, ProcessRole};
use super::isolate::{enter_namespaces, prepare_init, switch_root, umask_of};
use super::reaper::wait_for_program;
use super::workload::MainProgram;
use super::{
    Context, SetupResult, SlotHandles, Stdio, StepContext, WakeChannel, init_copy, pids, program,
    run_and_exit,
};

/// Entry point of a forked sandbox init process (PID 1). Builds the sandbox, starts the program,
/// reaps orphans and reports the program's exit status. Executes the minimal `init_binary` if
/// possible. Without a program, runs until it is killed.
pub fn init(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    init_binary: Option<BorrowedFd<'_>>,
) -> ! {
    run_and_exit(ctx.entry, || {
        let Some(pid) = build_and_start(ctx, slot, launch, stdio, init_binary)? else {
            if init_binary.is_some() {
                // If the exec fails, this process continues as init.
                let _ = first::exec_init(ctx.single_thread, program::KEPT_FD, None);
            }
            process::reap_forever()
        };
        if let WakeChannel::Records(_, tag) = ctx.wake {
            let awaited = first::AwaitedChild { tag, pid };
            let error = first::exec_init(ctx.single_thread, program::KEPT_FD, Some(awaited));
            return Err(error).step("execute the sandbox's init process");
        }
        wait_for_program(ctx, launch, pid, || false).map(drop)
    })
}

/// Like [`init`], for a child that shares a spawner's memory and so must exec. Returns the program
/// to execute. `program` is the init binary for this kind of launch.
pub fn first(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    program: BorrowedFd<'_>,
) -> SetupResult<NextProgram> {
    let awaited = match (
        build_and_start(ctx, slot, launch, stdio, Some(program))?,
        ctx.wake,
    ) {
        (Some(pid), WakeChannel::Records(_, tag)) => Some(first::AwaitedChild { tag, pid }),
        _ => None,
    };
    Ok(NextProgram {
        program: program::KEPT_FD,
        awaited,
    })
}

/// Builds the sandbox around this process, starts the launch's program, if any, and returns its
/// PID. Moves `init_binary` to [`program::KEPT_FD`] and closes the other inherited descriptors.
fn build_and_start(
    ctx: &Context<'_>,
    slot: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
    init_binary: Option<BorrowedFd<'_>>,
) -> SetupResult<Option<u32>> {
    prepare_init(ctx, slot)?;
    if launch.build_step().is_some_and(|it| it.is_overcommitted) {
        crate::oom_score::raise_to(crate::oom_score::SCORE_MAX);
    }
    if let Some(task) = launch.id.as_task() {
        pids::set_first_pid(task);
    }
    let user_files = enter_namespaces(ctx, slot, launch)?;
    let needs_copy = init_binary.is_some() && init_copy::is_needed();
    let rlimits = switch_root(ctx, slot, launch, &launch.files)?;
    let copy = needs_copy.then(|| init_copy::create(launch)).transpose()?;
    let init_binary = copy.as_deref().map(AsFd::as_fd).or(init_binary);
    let options = launch.workload.as_ref();
    let main = launch
        .program
        .as_ref()
        .filter(|_| options.is_some() || launch.selects_user())
        .map(|program| MainProgram::prepare(program, options, &user_files))
        .transpose()?;
    drop(user_files);
    let Some(program) = &launch.program else {
        program::arrange_descriptors(ctx.wake.fd(), Stdio::default(), None, init_binary, false)?;
        rlimits.set_open_files()?;
        harden::harden(ctx, ProcessRole::Idle)?;
        ctx.entry.set_running(0);
        ctx.wake.write();
        return Ok(None);
    };
    let program = main.as_ref().map_or(program, |main| &main.program);
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    program::arrange_descriptors(ctx.wake.fd(), stdio, program.tty, init_binary, true)?;
    rlimits.set_open_files()?;
    let role = ProcessRole::task(ctx, launch);
    match &main {
        Some(main) => main.lock(ctx, role)?,
        None => harden::harden(ctx, role)?,
    }
    creds::umask(umask_of(launch));
    ctx.entry.await_release();
    if let Some(main) = &main {
        main.enter(ctx, &plan)?;
    }
    let pid = process::spawn(ctx.single_thread, &plan)
        .map_err(|e| program::explain_spawn_error(program, &e))?;
    ctx.entry.set_running(pid);
    if !skips_start_wakeup(launch) {
        ctx.wake.write();
    }
    // Readers would not see EOF while this process holds the streams.
    prism_sys::stdio::close_range(0, 2).step("close the streams")?;
    Ok(Some(pid))
}

/// Whether to skip waking the supervisor when the program starts. This applies to the tasks of
/// large jobs, which the supervisor polls shortly afterwards.
pub fn skips_start_wakeup(launch: &Launch) -> bool {
    launch.lanes > 0 && launch.program.is_some() && launch.isolation == Isolation::Sandboxed
}
