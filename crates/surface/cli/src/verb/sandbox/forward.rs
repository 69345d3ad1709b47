//! `sandbox forward`: forward TCP ports between this machine and a sandbox's loopback, in either direction.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use clap::Args;
use futures::stream::{FuturesUnordered, StreamExt};
use prism_api::routes;
use prism_client::{Channel, ClientError};
use prism_types::{Endpoint, Fault, InstanceState, Reason};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::exit::Failure;
use crate::output::CliOutput;
use crate::server::Server;

/// Forward ports between this machine and a sandbox.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl sandbox forward box 8000             # local 8000 to sandbox 8000
  prismctl sandbox forward box 8080:80 0:5432   # 0 picks a free port
  prismctl sandbox forward box --reverse 11434  # sandbox 11434 to local 11434

Forwarding continues until you press Ctrl-C or the sandbox stops.")]
pub struct ForwardArgs {
    /// Sandbox ID or name
    pub(super) sandbox: String,
    /// Forward a local port to this sandbox port
    #[arg(value_name = "[HERE:]INSIDE", value_parser = ports, required_unless_present = "reverse")]
    ports: Vec<(u16, u16)>,
    /// Forward a sandbox port to this port on localhost; may be repeated
    #[arg(short = 'R', long, value_name = "[INSIDE:]HERE", value_parser = reverse_ports)]
    reverse: Vec<(u16, u16)>,
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    address: IpAddr,
}

/// How often it is asked whether the sandbox still runs, and how soon what failed is tried again.
const LOOK: Duration = Duration::from_secs(1);
/// After so long without bytes from here the node is told that the connection is still wanted.
const REMIND: Duration = Duration::from_secs(20);

/// The port that listens, and the one that it leads to.
fn ports(text: &str) -> Result<(u16, u16), String> {
    let (from, to) = text.split_once(':').unwrap_or((text, text));
    match (
        if from.is_empty() { Ok(0) } else { from.parse() },
        to.parse(),
    ) {
        (Ok(from), Ok(to @ 1..)) => Ok((from, to)),
        _ => Err("expected a port such as 8000, or two such as 8080:80".to_owned()),
    }
}

fn reverse_ports(text: &str) -> Result<(u16, u16), String> {
    match ports(text)? {
        (0, _) => Err(
            "specify the sandbox port; only a local port can be chosen automatically".to_owned(),
        ),
        both => Ok(both),
    }
}

struct PortForwarder<'a> {
    server: &'a Server,
    out: &'a CliOutput,
    sandbox: String,
}

/// Forwards until it is interrupted.
///
/// # Errors
/// When a port cannot be had, or the sandbox ends.
pub async fn run(args: &ForwardArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let sandbox = server
        .client()
        .call(routes::SandboxGet.at(&args.sandbox))
        .await?
        .id
        .to_string();
    let forward = PortForwarder {
        server,
        out,
        sandbox,
    };
    forward.runs().await?;
    let mut inside = Vec::new();
    let ended = tokio::select! {
        ended = forward.all(args, &mut inside) => ended,
        () = crate::signals::ending() => Ok(()),
    };
    for listener in inside {
        let _closed_with_its_sandbox = tokio::time::timeout(LOOK, listener.close()).await;
    }
    ended
}

impl PortForwarder<'_> {
    async fn open(&self, to: Endpoint) -> Result<Channel, ClientError> {
        self.server.client().channel(&self.sandbox, to).await
    }

    /// A server that is away for a moment is no end.
    async fn runs(&self) -> Result<(), Failure> {
        match self
            .server
            .client()
            .call(routes::SandboxGet.at(&self.sandbox))
            .await
        {
            Ok(view) if view.status.is_final() || view.status == InstanceState::Stopping => {
                let why = format!(
                    "sandbox {} is not running: {}",
                    view.id,
                    view.message.unwrap_or_default()
                );
                Err(Failure::internal(why)
                    .with_reason(Reason::WrongState, "")
                    .next("prismctl sandbox ls"))
            }
            Err(e @ ClientError::Api { .. }) if !e.is_retryable() => Err(e.into()),
            _ => Ok(()),
        }
    }

    async fn all(&self, args: &ForwardArgs, inside: &mut Vec<Channel>) -> Result<(), Failure> {
        let (mut inwards, mut lines) = (FuturesUnordered::new(), Vec::new());
        for (here, port) in &args.ports {
            let taken = |e| {
                Failure::failed(
                    Fault::Usage,
                    format!("cannot listen on local port {here}: {e}"),
                )
                .next(format!(
                    "pick a free port: prismctl sandbox forward {} 0:{port}",
                    args.sandbox
                ))
            };
            let listener = TcpListener::bind((args.address, *here))
                .await
                .map_err(taken)?;
            lines.push(format!(
                "{} -> {}:{port}\n",
                listener.local_addr().map_err(taken)?,
                args.sandbox
            ));
            inwards.push(self.inwards(listener, *port));
        }
        for (port, here) in &args.reverse {
            inside.push(self.open(Endpoint::Listen(*port)).await?);
            lines.push(format!("{}:{port} -> localhost:{here}\n", args.sandbox));
        }
        self.out.print(&lines.concat())?;
        let mut outwards: FuturesUnordered<_> = inside
            .iter_mut()
            .zip(&args.reverse)
            .map(|(listener, ports)| self.outwards(listener, *ports))
            .collect();
        let watch = async {
            loop {
                tokio::time::sleep(LOOK).await;
                self.runs().await?;
            }
        };
        tokio::select! {
            Some(()) = inwards.next() => Ok(()),
            Some(()) = outwards.next() => Ok(()),
            ended = watch => ended,
        }
    }

    async fn inwards(&self, listener: TcpListener, port: u16) {
        let connections = futures::stream::repeat(()).then(|()| listener.accept());
        connections
            .for_each_concurrent(256, |accepted| async {
                let Ok((socket, _)) = accepted else {
                    return tokio::time::sleep(LOOK).await;
                };
                match self.open(Endpoint::Connect(port)).await {
                    Ok(channel) => carry(socket, channel).await,
                    Err(e) => self.out.note(Failure::from(e).message()),
                }
            })
            .await;
    }

    async fn outwards(&self, listener: &mut Channel, (port, here): (u16, u16)) {
        loop {
            let Ok(channel) = listener.accept().await else {
                // Its node was restarted, or this machine slept.
                tokio::time::sleep(LOOK).await;
                if let Ok(new) = self.open(Endpoint::Listen(port)).await {
                    *listener = new;
                }
                continue;
            };
            match TcpStream::connect(("localhost", here)).await {
                Ok(socket) => drop(prism_spawn::task(carry(socket, channel))),
                Err(e) => {
                    self.out
                        .note(&format!("cannot connect to local port {here}: {e}"));
                    let _closed_already = channel.close().await;
                }
            }
        }
    }
}

/// One connection, until both directions have ended. One that breaks is reset, so that half an answer does not look whole.
async fn carry(mut socket: TcpStream, channel: Channel) {
    let _only_slower = socket.set_nodelay(true);
    let (mut from, mut to) = socket.split();
    let up = async {
        loop {
            let mut piece = BytesMut::with_capacity(256 << 10);
            let read = tokio::time::timeout(REMIND, from.read_buf(&mut piece)).await;
            let last = read.ok().transpose().map_err(drop)? == Some(0);
            match channel.write(Bytes::from(piece), last).await {
                Ok(()) if !last => {}
                // What the far end said before it closed is still on its way.
                Err(e) if e.reason() == Some(Reason::WrongState) => return Ok(()),
                sent => return sent.map_err(drop),
            }
        }
    };
    let down = async {
        let mut bytes = channel.read().await.map_err(drop)?;
        while let Some(piece) = bytes.next().await.map_err(drop)? {
            to.write_all(&piece).await.map_err(drop)?;
        }
        to.shutdown().await.map_err(drop)
    };
    if tokio::try_join!(up, down).is_err() {
        let _reset_already = rustix::net::sockopt::set_socket_linger(&socket, Some(Duration::ZERO));
    }
    drop(socket);
    let _closed_already = channel.close().await;
}
