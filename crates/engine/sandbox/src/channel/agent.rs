//! Sandbox side of a channel. Joins the mount, network and user namespaces but not the PID
//! namespace, so sandboxed processes cannot see it.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_runtime::RuntimeError;
use prism_sys::process::{self, SingleThread};
use prism_sys::{creds, filter, stdio};
use prism_types::Endpoint;
use prism_types::file_session::SessionKind;

use super::AgentRequest;
use crate::transfer::{self, FixedSizeReader, Target, about};
use crate::{procfs, seccomp, supervisor, wire};

/// It is outside of the sandbox's limits, and an archive may claim names of any length.
const MEMORY_MAX: u64 = 1 << 30;

/// The node's socket, and what is left to do once it has that.
type ReadyChannel = (OwnedFd, Box<dyn FnOnce() -> io::Result<()>>);

/// The life of an agent; its standard input is a socket to the node.
pub(crate) fn serve() -> ! {
    let life = || {
        let mut node = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let order: AgentRequest = wire::read_frame(&mut node)?;
        let room =
            enter(&order).map_err(|e| io::Error::other(format!("cannot enter the sandbox: {e}")));
        let (socket, rest) = match room.and_then(|room| open(order.to, room)) {
            Ok(ready) => ready,
            Err(e) => return tell(&mut node, Err(e)),
        };
        tell(&mut node, Ok(()))?;
        stdio::send_fd(node.as_fd(), socket.as_fd())?;
        drop(socket);
        tell(&mut node, rest())
    };
    process::exit(i32::from(life().is_err()))
}

fn tell(node: &mut UnixStream, outcome: io::Result<()>) -> io::Result<()> {
    node.write_all(&wire::frame(&outcome.map_err(channel_error), Vec::new())?)
}

/// Converts a channel's error for its client.
pub fn channel_error(e: io::Error) -> RuntimeError {
    match e.kind() {
        io::ErrorKind::NotFound => RuntimeError::NotFound(e.to_string()),
        _ => RuntimeError::Invalid(e.to_string()),
    }
}

/// Becomes root of the sandbox, and nothing more. Answers how many bytes it may write there.
fn enter(order: &AgentRequest) -> io::Result<u64> {
    let proof = SingleThread::prove()?;
    let init = process::pidfd(order.init)?;
    // The sandbox's mounts and network belong to the users of its supervisor.
    let supervisor = procfs::stat(order.init)
        .ok_or(io::ErrorKind::NotFound)?
        .parent;
    let users = format!("/proc/{supervisor}/ns/user");
    if fs::read_link(&users)? != fs::read_link("/proc/self/ns/user")? {
        process::join(proof, File::open(users)?.as_fd(), libc::CLONE_NEWUSER)?;
    }
    let room = match order.to {
        Endpoint::Unpack(_) | Endpoint::Files(SessionKind::Write) => {
            supervisor::available_bytes(&order.disk.0, order.disk.1)
        }
        _ => 0,
    };
    creds::set_limit(creds::Resource::Data, MEMORY_MAX)?;
    process::set_dumpable(false);
    process::join(proof, init.as_fd(), libc::CLONE_NEWNS | libc::CLONE_NEWNET)?;
    process::join(proof, init.as_fd(), libc::CLONE_NEWUSER)?;
    creds::become_root_inside(false)?;
    process::set_dumpable(false);
    creds::keep_capabilities(creds::NAMESPACE_ROOT_CAPS)?;
    creds::no_new_privs()?;
    creds::umask(0o022);
    filter::load(&seccomp::program())?;
    Ok(room)
}

/// Opens an endpoint in this process. Returns its socket and the transfer to run, which may write
/// up to `room` bytes.
pub fn open(to: Endpoint, room: u64) -> io::Result<ReadyChannel> {
    match to {
        Endpoint::Connect(port) => Ok((connect(port)?.into(), Box::new(|| Ok(())))),
        Endpoint::Listen(port) => match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            Ok(listener) => Ok((listener.into(), Box::new(|| Ok(())))),
            Err(e) => Err(io::Error::other(format!(
                "cannot listen on port {port} in the sandbox: {e}"
            ))),
        },
        Endpoint::File(path, offset) => {
            let path = PathBuf::from(path);
            let mut file = FixedSizeReader::open(&path, offset).map_err(|e| about(&path, e))?;
            through(move |node| {
                let mut node = BufWriter::with_capacity(256 << 10, node);
                io::copy(&mut file, &mut node)?;
                node.flush()?;
                file.check().map_err(|e| about(&path, e))
            })
        }
        Endpoint::Files(kind) => through(move |node| super::file_session::serve(&node, kind, room)),
        Endpoint::Pack(paths) => {
            let found = transfer::expand_all(&paths)?;
            through(
                move |node| match transfer::pack(&found, node)?.failed.pop() {
                    Some(why) => Err(io::Error::other(why)),
                    None => Ok(()),
                },
            )
        }
        Endpoint::Unpack(path) => through(move |mut node| {
            let path = fs::canonicalize(&path).unwrap_or_else(|_| Path::new(&path).to_owned());
            let copied = transfer::unpack(
                &node,
                Target {
                    path,
                    room,
                    inherits_owner: true,
                    renames_directory: false,
                },
            )?;
            // Archives are padded behind their end.
            io::copy(&mut node, &mut io::sink())?;
            match &copied.clashes[..] {
                [] => Ok(()),
                clashes => Err(io::Error::other(left_behind(clashes))),
            }
        }),
    }
}

/// Names the paths that did not arrive, as far as an error holds them.
fn left_behind(clashes: &[String]) -> String {
    const TEXT_MAX: usize = 2 << 10;
    let mut length = 0;
    let fits = |why: &&String| {
        let has_room = length < TEXT_MAX;
        length += why.len();
        has_room
    };
    let mut named: Vec<String> = clashes.iter().take_while(fits).cloned().collect();
    if named.len() < clashes.len() {
        named.push(format!("and {} more", clashes.len() - named.len()));
    }
    format!("{}; all other files were copied", named.join("; "))
}

fn through(work: impl FnOnce(UnixStream) -> io::Result<()> + 'static) -> io::Result<ReadyChannel> {
    let (theirs, ours) = UnixStream::pair()?;
    Ok((theirs.into(), Box::new(|| work(ours))))
}

/// Servers take `localhost` for either of two addresses, and the sandbox's own name is a third
/// or its address on the service network.
fn connect(port: u16) -> io::Result<TcpStream> {
    let at = |ip: IpAddr| TcpStream::connect_timeout(&(ip, port).into(), Duration::from_secs(20));
    at(Ipv4Addr::LOCALHOST.into())
        .or_else(|first| at(Ipv6Addr::LOCALHOST.into()).map_err(|_| first))
        .or_else(|first| at(Ipv4Addr::new(127, 0, 1, 1).into()).map_err(|_| first))
        .or_else(|first| {
            prism_runtime::member_address()
                .and_then(|own| at(own.into()).ok())
                .ok_or(first)
        })
        .map_err(|e| io::Error::other(format!("cannot connect to port {port} in the sandbox: {e}")))
}
