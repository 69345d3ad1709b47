//! Spawner processes that avoid the cost of forking the supervisor. Each lends its memory to one
//! new child of the supervisor at a time ([`prism_sys::sibling`]), until that child executes a
//! minimal init ([`prism_sys::first`]). Spawners exit with the supervisor.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use prism_runtime::{Launch, Program};
use prism_sys::process::{self, SingleThread};
use prism_sys::sibling::{self, SiblingExit, Stack};
use prism_sys::start_error::StartError;
use prism_sys::table::Entry;
use prism_sys::{first, stdio};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use crate::cgroup::Driver;
use crate::child::{self, Context, ExecTarget, SlotHandles, Stdio, WakeChannel};
use crate::slots::Slot;

/// Maximum size of a request, in bytes. Larger launches, such as those with inline files, cannot use a spawner.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Maximum number of descriptors in a request: two namespaces, a cgroup to clone into, cgroup join
/// files, and three streams or a terminal.
const MAX_FDS: usize = 12;

/// The process to spawn.
#[derive(Clone, Copy, Debug, Serialize)]
pub enum SpawnWork<'a> {
    /// A sandbox's init process, with the first host ID of its range.
    First(u32, &'a Launch),
    /// A program in a sandbox.
    Exec(&'a ExecTarget, &'a Program),
}

/// The owned, deserialized form of [`SpawnWork`].
#[derive(Debug, Deserialize)]
enum ReceivedWork {
    First(u32, Box<Launch>),
    Exec(Box<ExecTarget>, Box<Program>),
}

/// Describes the descriptors attached to a request, in field order.
#[derive(Debug, Serialize, Deserialize)]
struct SpawnHeader {
    index: u32,
    net: bool,
    user: bool,
    into: bool,
    joins: u8,
    streams: [bool; 4],
}

/// The descriptors to attach to a request.
#[derive(Debug, Default)]
pub struct SpawnFds<'a> {
    /// The network namespace of a new sandbox.
    pub net: Option<BorrowedFd<'a>>,
    /// Its user namespace.
    pub user: Option<BorrowedFd<'a>>,
    /// The cgroup to clone into.
    pub into: Option<BorrowedFd<'a>>,
    /// Files for joining cgroups.
    pub joins: Vec<BorrowedFd<'a>>,
}

impl<'a> SpawnFds<'a> {
    /// Borrows the descriptors of `slot`.
    pub fn of(driver: Option<&dyn Driver>, slot: &'a Slot) -> Self {
        let group = driver.zip(slot.group.as_ref());
        let handles = SlotHandles::of(driver, slot);
        Self {
            net: handles.net,
            user: handles.user,
            into: group.and_then(|(driver, group)| driver.clone_into(group)),
            joins: handles.join_files,
        }
    }
}

/// Whether the launch fits in one request.
pub fn fits(launch: &Launch) -> bool {
    const HEADER_BYTES: usize = 64;
    postcard::serialized_size(launch).is_ok_and(|size| size + HEADER_BYTES <= REQUEST_BYTES_MAX)
}

/// Sends a spawn request for status table entry `index`. Returns `None` if the request is too
/// large, and otherwise the result of the socket write.
pub fn send_request(
    socket: BorrowedFd<'_>,
    index: usize,
    work: SpawnWork<'_>,
    spawn_fds: &SpawnFds<'_>,
    stdio: &Stdio,
) -> Option<io::Result<()>> {
    let streams = [&stdio.input, &stdio.output, &stdio.error, &stdio.terminal].map(Option::as_ref);
    let header = SpawnHeader {
        index: u32::try_from(index).ok()?,
        net: spawn_fds.net.is_some(),
        user: spawn_fds.user.is_some(),
        into: spawn_fds.into.is_some(),
        joins: u8::try_from(spawn_fds.joins.len()).ok()?,
        streams: streams.map(|end| end.is_some()),
    };
    let bytes = postcard::to_vec(&(&header, work)).ok()?;
    let groups = spawn_fds.into.iter().chain(&spawn_fds.joins);
    let namespaces = spawn_fds.net.iter().chain(&spawn_fds.user);
    let mut fds: Vec<BorrowedFd<'_>> = namespaces.chain(groups).copied().collect();
    fds.extend(streams.iter().flatten().map(|end| end.as_fd()));
    if bytes.len() > REQUEST_BYTES_MAX || fds.len() > MAX_FDS {
        return None;
    }
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(&fds)) {
        return None;
    }
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    let sent = sendmsg(socket, &[IoSlice::new(&bytes)], &mut control, flags);
    Some(sent.map(drop).map_err(Into::into))
}

/// A received request and its descriptors.
struct SpawnRequest {
    header: SpawnHeader,
    work: ReceivedWork,
    net: Option<OwnedFd>,
    user: Option<OwnedFd>,
    into: Option<OwnedFd>,
    joins: Vec<OwnedFd>,
    stdio: Stdio,
}

/// Waits for a request. Returns `None` if the socket is closed or the request is invalid.
fn receive(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> Option<SpawnRequest> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let parts = &mut [IoSliceMut::new(buffer)];
    let received = loop {
        match recvmsg(socket, parts, &mut control, RecvFlags::CMSG_CLOEXEC) {
            Err(rustix::io::Errno::INTR) => {}
            received => break received.ok()?,
        }
    };
    let mut fds = Vec::with_capacity(MAX_FDS);
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            fds.extend(received);
        }
    }
    let (header, work): (SpawnHeader, ReceivedWork) =
        postcard::from_bytes(buffer.get(..received.bytes)?).ok()?;
    let mut fds = fds.into_iter();
    let net = header.net.then(|| fds.next()).flatten();
    let user = header.user.then(|| fds.next()).flatten();
    let into = header.into.then(|| fds.next()).flatten();
    let joins = fds.by_ref().take(usize::from(header.joins)).collect();
    let [input, output, error, terminal] =
        header.streams.map(|on| on.then(|| fds.next()).flatten());
    Some(SpawnRequest {
        header,
        work,
        net,
        user,
        into,
        joins,
        stdio: Stdio {
            input,
            output,
            error,
            terminal,
            ..Stdio::default()
        },
    })
}

/// Waits for the next task in a reused sandbox ([`child::reused`]). Returns its status table index,
/// launch and streams.
pub fn receive_launch(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
) -> Option<(usize, Box<Launch>, Stdio)> {
    let request = receive(socket, buffer)?;
    match request.work {
        ReceivedWork::First(_, launch) => {
            Some((request.header.index as usize, launch, request.stdio))
        }
        ReceivedWork::Exec(..) => None,
    }
}

/// The state that a spawner inherits from the supervisor.
pub struct SpawnerContext<'a> {
    /// Proof that forking was sound.
    pub proof: SingleThread,
    /// The spawner's own status entry. It is set to `running` when the spawner is free.
    pub own_entry: &'static Entry,
    /// The status entries of all runs.
    pub table: &'static [Entry],
    /// The base context for children. Each request sets its own entry and wake channel.
    pub context: Context<'a>,
    /// Wakes the supervisor.
    pub wake: BorrowedFd<'a>,
    /// The pipe on which init processes report their programs' start and exit.
    pub record_pipe: BorrowedFd<'a>,
    /// The two init binaries: one that idles and one that waits for a program.
    pub programs: [BorrowedFd<'a>; 2],
}

/// Tag bit set when the run's scratch space is in memory. The lower bits hold its table index.
const IN_MEMORY: u64 = 1 << 32;

/// Encodes the tag that identifies a run in an init process's records.
pub fn tag(index: u32, in_memory: bool) -> [u8; first::TAG_LEN] {
    let number = u64::from(index) | if in_memory { IN_MEMORY } else { 0 };
    let text = format!("{number:016x}");
    text.as_bytes().try_into().expect("sixteen digits")
}

/// Decodes a tag into the table index and whether scratch space is in memory.
pub fn decode_tag(tag: [u8; first::TAG_LEN]) -> Option<(usize, bool)> {
    let number = u64::from_str_radix(std::str::from_utf8(&tag).ok()?, 16).ok()?;
    let index = usize::try_from(number & !IN_MEMORY).ok()?;
    Some((index, number & IN_MEMORY != 0))
}

/// Entry point of a spawner process.
pub fn serve(spawner: &SpawnerContext<'_>, socket: &OwnedFd) -> ! {
    process::die_with_parent();
    // Nothing here may unwind into the supervisor's loop, of which this process is a copy.
    let served = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(spawner, socket)));
    process::exit(i32::from(!matches!(served, Ok(Ok(())))))
}

fn work(spawner: &SpawnerContext<'_>, socket: &OwnedFd) -> io::Result<()> {
    // Every sandbox inherits a descriptor table that is sized by the highest open number.
    stdio::dup_to(socket.as_fd(), 0)?;
    let socket = rustix::stdio::stdin();
    let mut kept: Vec<u32> = process::parent_pidfd()
        .into_iter()
        .chain([
            spawner.wake,
            spawner.record_pipe,
            spawner.programs[0],
            spawner.programs[1],
            spawner.context.template.namespace.as_fd(),
        ])
        .map(|fd| fd.as_raw_fd().unsigned_abs())
        .chain([0, 1, 2])
        .collect();
    kept.sort_unstable();
    let mut stack = Stack::new()?;
    let mut buffer = vec![0; REQUEST_BYTES_MAX];
    stdio::close_all_but(&kept)?;
    while let Some(request) = receive(socket, &mut buffer) {
        if spawn_child(spawner, &mut stack, request) == SiblingExit::Killed {
            // The child was killed while modifying shared memory, which may now be inconsistent.
            process::exit(2);
        }
        // The request's descriptors were closed only in the child.
        stdio::close_all_but(&kept)?;
        spawner.own_entry.set_running(0);
    }
    Ok(())
}

fn spawn_child(
    spawner: &SpawnerContext<'_>,
    stack: &mut Stack,
    mut request: SpawnRequest,
) -> SiblingExit {
    let Some(entry) = spawner.table.get(request.header.index as usize) else {
        return SiblingExit::Orderly;
    };
    let into = request.into.take();
    let flags = match request.work {
        ReceivedWork::First(..) => u64::from(libc::CLONE_NEWPID.cast_unsigned()),
        ReceivedWork::Exec(..) => 0,
    };
    let clone_args = (flags, into.as_ref().map(AsFd::as_fd));
    // The child drops the rest of the request.
    let work = || run_child(spawner, entry, request);
    let spawned = sibling::spawn(spawner.proof, clone_args, stack, entry, work);
    spawned.unwrap_or_else(|e| {
        entry.failed(&format!("start a process: {e}"));
        stdio::write_to(spawner.wake.as_raw_fd(), &1u64.to_ne_bytes());
        SiblingExit::Orderly
    })
}

/// Runs in the new child process.
fn run_child(
    spawner: &SpawnerContext<'_>,
    entry: &'static Entry,
    request: SpawnRequest,
) -> Result<Option<sibling::NextProgram>, StartError> {
    let SpawnRequest {
        header,
        work,
        net,
        user,
        joins,
        stdio,
        ..
    } = request;
    let files: Vec<BorrowedFd<'_>> = joins.iter().map(AsFd::as_fd).collect();
    let ctx = Context {
        entry,
        ..spawner.context
    };
    let result = match work {
        ReceivedWork::First(base, launch) => {
            let handles = SlotHandles {
                join_files: files,
                host_id_base: base,
                net: net.as_ref().map(AsFd::as_fd),
                user: user.as_ref().map(AsFd::as_fd),
            };
            start_init(spawner, &ctx, header.index, &handles, &launch, stdio).map(Some)
        }
        ReceivedWork::Exec(target, program) => {
            child::enter_sandbox(&ctx, &target, &files, &program, stdio).map(|()| None)
        }
    };
    // These descriptors are already closed, and their numbers may have been reused.
    let owned = net.into_iter().chain(user).chain(joins);
    owned.for_each(std::mem::forget);
    result
}

fn start_init(
    spawner: &SpawnerContext<'_>,
    ctx: &Context<'_>,
    index: u32,
    handles: &SlotHandles<'_>,
    launch: &Launch,
    stdio: Stdio,
) -> Result<sibling::NextProgram, StartError> {
    let in_memory = matches!(launch.scratch, prism_runtime::Scratch::Memory { .. });
    let [idle, waiting] = spawner.programs;
    let (program, wake) = match launch.program {
        Some(_) => (
            waiting,
            WakeChannel::Records(spawner.record_pipe, tag(index, in_memory)),
        ),
        None => (idle, WakeChannel::Event(spawner.wake)),
    };
    let ctx = Context { wake, ..*ctx };
    child::first(&ctx, handles, launch, stdio, program)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_round_trip() {
        for (index, memory) in [(0, false), (70_000, true), (u32::MAX, true)] {
            assert_eq!(
                decode_tag(tag(index, memory)),
                Some((index as usize, memory))
            );
        }
        assert_eq!(decode_tag([0xff; first::TAG_LEN]), None);
    }
}
