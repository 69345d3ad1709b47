//! Starts unsandboxed programs from outside the supervisor's user namespace so that they keep
//! `sudo`, supplementary groups and capabilities. They become children of the supervisor. The
//! launcher exits when its socket closes.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};

use prism_runtime::Launch;
use prism_sys::process::{self, Fork, SingleThread};
use prism_sys::table::{self, Entry};
use prism_sys::{creds, stdio};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use crate::child::{self, Stdio};
use crate::spawner::SpawnFds;
use crate::supervisor::COMMAND;

/// The word on the command line.
pub const WORD: &str = "--launcher";

/// Most descriptors of one order: the pipe of the answer, a group to be born in, files to join groups by, and the streams.
const MAX_FDS: usize = 16;

const GONE: &str = "the launcher for unsandboxed tasks on this node was killed; stop the node's prismd, run `prismd end` to stop its running work, then start prismd again";

/// Which descriptors an order brings after the pipe of its answer, in this order.
#[derive(Debug, Serialize, Deserialize)]
struct LaunchHeader {
    index: usize,
    grouped: bool,
    into: bool,
    joins: usize,
    streams: [bool; 5],
}

/// Starts one where this process is. The socket is for [`Launcher::new`].
///
/// # Errors
/// The kernel's.
pub fn start() -> io::Result<(Child, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    // Anew, so that whoever looks for a supervisor does not take it for one.
    let child = Command::new("/proc/self/exe")
        .args([COMMAND, WORD])
        .stdin(OwnedFd::from(theirs))
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .spawn()?;
    Ok((child, ours.into()))
}

/// Whether that is the command line of one, as `/proc` has it.
pub fn is_command_line(line: &[u8]) -> bool {
    line.ends_with(format!("\0{COMMAND}\0{WORD}\0").as_bytes())
}

/// The supervisor's end; or why that has none.
#[derive(Debug)]
pub struct Launcher(Result<UnixStream, String>);

impl Launcher {
    /// Makes a table of `count` records, and shares it with the launcher behind `socket`.
    ///
    /// # Errors
    /// When there can be no table at all.
    pub fn new(socket: OwnedFd, count: usize) -> io::Result<(Self, &'static [Entry])> {
        let socket = UnixStream::from(socket);
        let shared = table::file(count).and_then(|file| {
            send(&socket, &[], &[file.as_fd()])?;
            table::map_file(file.as_fd())
        });
        Ok(match shared {
            Ok(table) => (Self(Ok(socket)), table),
            // Sandboxes do without it.
            Err(e) => (Self(Err(e.to_string())), table::map(count)?),
        })
    }

    /// Has the plain program of the record `index` started, and answers its number. `grouped`: whether cgroups limit what runs.
    ///
    /// # Errors
    /// Why there is no process.
    pub fn launch(
        &self,
        (index, launch): (usize, &Launch),
        grouped: bool,
        brought: &SpawnFds<'_>,
        ends: &Stdio,
    ) -> io::Result<u32> {
        let socket = self
            .0
            .as_ref()
            .map_err(|why| io::Error::other(why.clone()))?;
        let streams = [
            &ends.input,
            &ends.output,
            &ends.error,
            &ends.terminal,
            &ends.begun,
        ];
        let head = LaunchHeader {
            index,
            grouped,
            into: brought.into.is_some(),
            joins: brought.joins.len(),
            streams: streams.map(Option::is_some),
        };
        let (mut answer, to) = io::pipe()?;
        let mut fds = vec![to.as_fd()];
        fds.extend(brought.into.iter().chain(&brought.joins));
        fds.extend(streams.into_iter().flatten().map(AsFd::as_fd));
        let bytes = postcard::to_allocvec(&(head, launch)).map_err(io::Error::other)?;
        send(socket, &bytes, &fds).map_err(gone)?;
        drop(to);
        let mut number = [0; 4];
        answer.read_exact(&mut number).map_err(gone)?;
        let number = i32::from_ne_bytes(number);
        u32::try_from(number).map_err(|_| io::Error::from_raw_os_error(-number))
    }
}

fn gone(e: io::Error) -> io::Error {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match e.kind() {
        BrokenPipe | ConnectionReset | UnexpectedEof => io::Error::other(GONE),
        _ => e,
    }
}

fn send(mut socket: &UnixStream, bytes: &[u8], fds: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(fds)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let length = bytes.len().to_ne_bytes();
    let parts = [IoSlice::new(&length)];
    rustix::io::retry_on_intr(|| sendmsg(socket, &parts, &mut control, SendFlags::NOSIGNAL))?;
    socket.write_all(bytes)
}

fn receive(mut socket: &UnixStream) -> Option<(Vec<u8>, Vec<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FDS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut length = [0; size_of::<usize>()];
    let parts = &mut [IoSliceMut::new(&mut length)];
    let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::WAITALL;
    let got = rustix::io::retry_on_intr(|| recvmsg(socket, parts, &mut control, flags)).ok()?;
    let mut fds = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(got) = message {
            fds.extend(got);
        }
    }
    let mut bytes = vec![0; usize::from_ne_bytes(length)];
    (got.bytes == length.len() && socket.read_exact(&mut bytes).is_ok()).then_some((bytes, fds))
}

/// Its life, with the socket as its standard input.
pub fn serve() -> ! {
    let _until_the_supervisor_is_gone = work();
    process::exit(0)
}

fn work() -> Option<()> {
    let proof = SingleThread::prove().ok()?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    for signal in [libc::SIGPIPE, libc::SIGINT, libc::SIGHUP] {
        process::ignore(signal);
    }
    // SIGTERM is for the supervisor to heed.
    let _blocked = process::child_signals();
    child::keep_umask(creds::umask(0o077));
    let _ = creds::raise_open_files();
    crate::cgroup::leave_service();
    let table = table::map_file(receive(&socket)?.1.first()?.as_fd()).ok()?;
    loop {
        let (bytes, fds) = receive(&socket)?;
        let (head, launch) = postcard::from_bytes(&bytes).ok()?;
        fork(proof, table, (&head, &launch), fds)?;
    }
}

fn fork(
    proof: SingleThread,
    table: &'static [Entry],
    (head, launch): (&LaunchHeader, &Launch),
    fds: Vec<OwnedFd>,
) -> Option<()> {
    let mut fds = fds.into_iter();
    let (entry, answer) = (table.get(head.index)?, fds.next()?);
    let into = head.into.then(|| fds.next()).flatten();
    let joins: Vec<OwnedFd> = fds.by_ref().take(head.joins).collect();
    let [input, output, error, terminal, begun] =
        head.streams.map(|on| on.then(|| fds.next()).flatten());
    let tell = |number: i32| stdio::write_to(answer.as_raw_fd(), &number.to_ne_bytes());
    let sibling = u64::from(libc::CLONE_PARENT.cast_unsigned());
    // Both sides answer, as either may be killed: nothing may run that the supervisor does not know of.
    match process::fork(proof, sibling, into.as_ref().map(AsFd::as_fd)) {
        Err(e) => tell(-e.raw_os_error().unwrap_or(libc::EIO)),
        Ok(Fork::Parent(pid)) => tell(pid.cast_signed()),
        Ok(Fork::Child) => {
            process::die_with_parent();
            tell(std::process::id().cast_signed());
            let joins: Vec<_> = joins.iter().map(AsFd::as_fd).collect();
            let stdio = Stdio {
                input,
                output,
                error,
                terminal,
                begun,
            };
            child::plain((proof, entry, head.grouped), &joins, launch, stdio)
        }
    }
    Some(())
}
