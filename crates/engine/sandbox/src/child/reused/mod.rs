//! Init process that runs a job's short tasks in sequence to avoid sandbox setup costs. It is
//! confined like the tasks. Between tasks, when no other process exists, it checks the sandbox and
//! exits if anything changed.

mod files;
mod kernel;

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use prism_runtime::Launch;
use prism_sys::table::Entry;
use prism_sys::{creds, process, stdio};

use super::harden::{self, ProcessRole};
use super::{Context, SetupResult, SlotHandles, Stdio, StepContext, WAKE, pids, program, root};
use crate::spawner;

/// What the sandbox was like before its first task.
struct Baseline {
    files: files::Baseline,
    kernel: kernel::Baseline,
}

/// Its life, forked. Tasks come by `socket`, the one that it is built for too, and tell of themselves in `table`.
pub fn init(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    (socket, table): (OwnedFd, &'static [Entry]),
) -> ! {
    let (socket, null, mut baseline) = super::or_tell(ctx.entry, || {
        // At once: they count against its limit, and other runs wait for their pipes to be closed.
        let own = [
            socket.as_fd(),
            ctx.wake.fd(),
            ctx.template.namespace.as_fd(),
        ];
        let of_slot = place
            .joins
            .iter()
            .chain(&place.net)
            .chain(&place.user)
            .copied();
        close_all_but(of_slot.chain(own).chain(process::lifeline()))?;
        let socket = stdio::copy_above(socket.as_fd(), 10).step("keep the socket")?;
        let (null, baseline) = build(ctx, place, launch, socket.as_fd())?;
        Ok((socket, null, baseline))
    });
    let mut buffer = vec![0; spawner::MAX_ORDER];
    while let Some((index, launch, streams)) = spawner::receive_launch(socket.as_fd(), &mut buffer)
        && let Some(entry) = table.get(index)
    {
        let ctx = Context { entry, ..*ctx };
        let stays = super::or_tell(entry, || {
            if let Some(baseline) = &baseline {
                let named = baseline.files.name_host(&launch.hostname);
                named.step("write /etc/hosts")?;
            }
            let pid = start(&ctx, &launch, streams, null.as_fd())?;
            super::wait_for(&ctx, &launch, pid, || {
                entry.begin_clearing();
                baseline.as_mut().is_some_and(|baseline| {
                    baseline.kernel.holds() && baseline.files.restore().unwrap_or(false)
                })
            })
        });
        if !stays {
            break;
        }
    }
    process::exit(0)
}

/// Builds the sandbox and locks this process in. Answers `/dev/null`, and no baseline where not all can be seen that a task may leave.
fn build(
    ctx: &Context<'_>,
    place: &SlotHandles<'_>,
    launch: &Launch,
    socket: BorrowedFd<'_>,
) -> SetupResult<(File, Option<Baseline>)> {
    super::arrive(ctx, place)?;
    let has_numbers = launch.id.as_task().is_some_and(pids::begin_block);
    super::enter(ctx, place, launch)?;
    let upper = File::open(root::UPPER);
    let queues = kernel::message_queues();
    let each = super::move_in(ctx, place, launch, &[])?;
    let written = upper.and_then(|upper| files::names_beneath(upper.as_fd()));
    // The supervisor gives each task its host name, which nobody in here may.
    let told = File::open("/proc/self/ns/uts").and_then(|ns| stdio::send_fd(socket, ns.as_fd()));
    stdio::place(ctx.wake.fd(), WAKE.unsigned_abs()).step("duplicate the wake-up descriptor")?;
    stdio::close_on_exec(WAKE).step("set close-on-exec")?;
    let kept = queues.iter().map(AsFd::as_fd).chain([socket]);
    close_all_but(kept)?;
    let null = open_null()?;
    place_streams([null.as_fd(); 3])?;
    let _only_for_ps = rustix::thread::set_name(c"prism-init");
    each.set_open_files()?;
    harden::lock(ctx, ProcessRole::task(ctx, launch))?;
    let baseline = || {
        told?;
        io::Result::Ok(Baseline {
            files: files::Baseline::take(&written?)?,
            kernel: kernel::Baseline::take(queues?)?,
        })
    };
    Ok((null, baseline().ok().filter(|_| has_numbers)))
}

/// Starts a task's program, whose number it answers.
fn start(
    ctx: &Context<'_>,
    launch: &Launch,
    streams: Stdio,
    null: BorrowedFd<'_>,
) -> SetupResult<u32> {
    let program = launch.program.as_ref().ok_or("the task has no program")?;
    let (output, error) = streams
        .output
        .zip(streams.error)
        .ok_or("the task's output streams were not received")?;
    creds::umask(0);
    program::enter(Some(program), &launch.files)?;
    creds::umask(super::umask_of(launch));
    let mut plan = program::plan(program)?;
    plan.entry = Some(ctx.entry);
    // Whatever processors this process is on by now, they are not the program's.
    ctx.entry.born_narrow();
    // Opened anew, as flags and locks belong to the open file.
    let input = open_null()?;
    place_streams([input.as_fd(), output.as_fd(), error.as_fd()])?;
    ctx.entry.await_release();
    let pid = process::spawn(ctx.proof, &plan).map_err(|e| program::why_here(program, &e))?;
    ctx.entry.running(pid);
    // Streams held here would keep their readers waiting.
    place_streams([null; 3])?;
    Ok(pid)
}

/// The numbers of the streams and of [`WAKE`] stay taken too.
fn close_all_but<'a>(kept: impl Iterator<Item = BorrowedFd<'a>>) -> SetupResult<()> {
    let numbers = kept.map(|fd| fd.as_raw_fd()).chain(0..=WAKE);
    let mut numbers: Vec<u32> = numbers.map(i32::unsigned_abs).collect();
    numbers.sort_unstable();
    stdio::close_all_but(&numbers).step("close inherited descriptors")
}

fn open_null() -> SetupResult<File> {
    let null = File::options().read(true).write(true).open("/dev/null");
    null.step("open /dev/null")
}

fn place_streams(streams: [BorrowedFd<'_>; 3]) -> SetupResult<()> {
    (0..)
        .zip(streams)
        .try_for_each(|(number, fd)| stdio::place(fd, number).step("redirect a standard stream"))
}
