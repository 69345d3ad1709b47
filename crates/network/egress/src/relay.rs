//! The relay process. On standard input, the supervisor sends a listening socket and then its path,
//! `DIRECTORY/RUN`. The sandbox's init connects to it and sends its namespace and pidfd. The relay
//! replies with an empty line or an error, and exits with init.

use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use prism_meter::Meter;
use prism_types::{PublishedPort, RunId};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, LocalSet, spawn_local};
use tokio::time::sleep;

use crate::authority::{Authority, BoxedResult};
use crate::guarded_hosts::GuardedHosts;
use crate::live_rules::RulesFile;
use crate::model_services::ModelServices;
use crate::namespace::{self, MTU, SocketFactory};
use crate::packet::{self, Device};
use crate::policy::Policy;
use crate::{Settings, meter_network, settings, tcp, udp};

/// How long to wait for the sandbox's init to connect.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long open connections may drain after the sandbox exits.
const LINGER: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PATH_BYTES_MAX: u64 = 8192;

pub(crate) struct Relay {
    pub device: Device,
    pub policy: Policy,
    pub inside: SocketFactory,
    /// Name servers that replace the host's resolver, if any.
    pub name_servers: Vec<SocketAddr>,
    pub authority: Option<Authority>,
    /// Set if the run has model APIs.
    pub meter: Option<Rc<Meter>>,
    pub model_services: ModelServices,
    pub guarded_hosts: GuardedHosts,
    /// Addresses of the relay's listeners in the sandbox's namespace.
    pub listeners: Vec<SocketAddr>,
    pub tcp: RefCell<tcp::Flows>,
}

/// Runs as a relay if the command line is `<program> network-relay`. Call it first thing in `main`.
pub fn maybe_relay() {
    let words: Vec<_> = std::env::args_os().skip(1).take(2).collect();
    if let [word] = &words[..]
        && word == prism_runtime::RELAY
    {
        std::process::exit(i32::from(serve().is_err()));
    }
}

/// Waits until the supervisor assigns a run, and then serves it.
fn serve() -> BoxedResult<()> {
    let supervisor = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let listener = UnixListener::from(receive(&supervisor)?);
    let mut path = Vec::new();
    supervisor.take(PATH_BYTES_MAX).read_to_end(&mut path)?;
    let path = PathBuf::from(OsString::from_vec(path));
    let parts = path.parent().zip(path.file_name());
    let (dir, run) = parts.ok_or_else(|| io::Error::other("the supervisor sent no run"))?;
    serve_run(&listener, dir, &run.to_string_lossy())
}

fn serve_run(listener: &UnixListener, dir: &Path, run: &str) -> BoxedResult<()> {
    set_socket_timeout(listener, Timeout::Recv, Some(ACCEPT_TIMEOUT))?;
    let (mut init, _) = listener.accept()?;
    // On failure, the socket is removed with its directory.
    let _ = std::fs::remove_file(dir.join(run));
    let (namespace, process) = (receive(&init)?, receive(&init)?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(16)
        .build()?;
    LocalSet::new().block_on(&runtime, async {
        let started = start(dir, run, namespace).await;
        writeln!(
            init,
            "{}",
            started
                .as_ref()
                .err()
                .map_or(String::new(), ToString::to_string)
        )?;
        let (relay, published) = started?;
        watch(process)?.readable().await?.retain_ready();
        drop(published);
        let exited_at = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            if relay.tcp.borrow().open == 0 || exited_at.elapsed() > LINGER {
                if let Some(meter) = &relay.meter {
                    meter.close().await;
                }
                // Exit directly to avoid waiting for pending DNS lookups.
                std::process::exit(0);
            }
        }
    })
}

#[expect(
    deprecated,
    reason = "unsound only for a type that does not own its descriptor"
)]
fn watch<T: std::os::fd::AsRawFd + Into<OwnedFd>>(fd: T) -> io::Result<AsyncFd<T>> {
    AsyncFd::new(fd)
}

fn receive(from: &UnixStream) -> io::Result<OwnedFd> {
    // Peek to wait for the message, because `receive_fd` does not block.
    rustix::net::recv(from, &mut [0], rustix::net::RecvFlags::PEEK)?;
    prism_sys::stdio::receive_fd(from.as_fd())?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// Drops the privileges of this thread and of the threads that it starts later.
pub(crate) fn drop_privileges() -> io::Result<()> {
    prism_sys::creds::keep_capabilities(0)?;
    prism_sys::creds::no_new_privs()
}

async fn start(dir: &Path, run: &str, namespace: OwnedFd) -> BoxedResult<(Rc<Relay>, JoinSet<()>)> {
    // Each connection takes two descriptors. Under a lower limit, fewer connections succeed.
    let _ = prism_sys::creds::raise_open_files();
    let settings = Settings::read(dir)?;
    let instance = RunId::new(run).ok().filter(RunId::is_instance);
    let rules = instance
        .map(|run| RulesFile::create(dir, &run, &settings))
        .transpose()?;
    // Many model streams can become ready at once, and a dropped packet delays its stream by 200 ms.
    let queue_length = settings.meter.as_ref().map(|_| tcp::OPEN_MAX as u32);
    let (inside, device, listeners) = namespace::enter(namespace, queue_length)?;
    let mut ports = Vec::new();
    for PublishedPort {
        outside, inside, ..
    } in &settings.publish
    {
        ports.push((
            bind(*outside)
                .await
                .map_err(|e| format!("publish: cannot listen on {outside} on the node: {e}"))?,
            *inside,
        ));
    }
    let authority = settings.intercepts_tls().then(|| Authority::read(dir));
    let authority = authority.transpose()?;
    let meter = match &settings.meter {
        Some(meter) => Some(Meter::start(meter.clone(), RunId::new(run)?)),
        None => None,
    };
    let meter_network = settings.meter_link.clone().map(meter_network::join);
    let model_services = ModelServices::new(meter_network.transpose()?);
    let policy = Policy::new(settings, settings::refusals_file(dir, run));
    let relay = Rc::new(Relay {
        inside,
        name_servers: crate::name_servers::configured(&policy)?,
        device: Device(watch(device)?),
        authority,
        meter,
        model_services,
        guarded_hosts: GuardedHosts::default(),
        policy,
        listeners: listeners
            .iter()
            .map(std::net::TcpListener::local_addr)
            .collect::<Result<_, _>>()?,
        tcp: RefCell::default(),
    });
    drop_privileges()?;
    let mut published = JoinSet::new();
    for (listener, port) in ports {
        published.spawn_local(publish(relay.clone(), listener, port));
    }
    for listener in listeners {
        let (listener, relay) = (TcpListener::from_std(listener)?, relay.clone());
        spawn_local(async move {
            loop {
                let (stream, from) = accept(&listener).await;
                relay.tcp.borrow_mut().accepted(stream, from);
            }
        });
    }
    spawn_local(read_packets(relay.clone(), rules));
    Ok((relay, published))
}

async fn read_packets(relay: Rc<Relay>, mut rules: Option<RulesFile>) {
    let (mut buffer, mut udp) = (vec![0; MTU as usize], udp::Flows::default());
    while let Ok(length) = relay.device.receive(&mut buffer).await {
        let packet = packet::parse(&buffer[..length]);
        let is_open_connection = matches!(&packet, Some((_, Some(header), _)) if !header.syn);
        if let Some(new) = rules
            .as_mut()
            .and_then(|file| file.poll(is_open_connection))
        {
            relay.policy.replace_rules(&new);
            udp.close_revoked(&relay);
        }
        match packet {
            Some((endpoints, Some(header), payload)) => relay
                .tcp
                .borrow_mut()
                .handle_segment(&relay, endpoints, header, payload),
            Some((endpoints, None, payload)) => {
                udp.handle_datagram(&relay, endpoints, payload.to_vec());
                // Let the flow's task drain its short queue.
                tokio::task::yield_now().await;
            }
            None => {}
        }
    }
}

/// Binds a port, retrying briefly because the previous run's relay may still hold it.
async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    for _ in 0..25 {
        match TcpListener::bind(address).await {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse => sleep(POLL_INTERVAL).await,
            bound => return bound,
        }
    }
    TcpListener::bind(address).await
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            // Out of file descriptors: wait for a connection to close.
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

async fn publish(relay: Rc<Relay>, listener: TcpListener, port: u16) {
    loop {
        let ((client, _), relay) = (accept(&listener).await, relay.clone());
        if relay.tcp.borrow().open >= tcp::OPEN_MAX {
            continue;
        }
        relay.tcp.borrow_mut().open += 1;
        spawn_local(async move {
            if let Some(run) = relay.inside.connect(port).await {
                tcp::set_socket_options([&client, &run]);
                tcp::forward(client, run).await;
            }
            relay.tcp.borrow_mut().open -= 1;
        });
    }
}
