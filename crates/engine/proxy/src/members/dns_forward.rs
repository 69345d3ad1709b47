//! Forwards DNS queries for members that have no relay.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use prism_types::PortProtocol;
use tokio::net::{TcpStream, UdpSocket};

use crate::{sockets, udp};

const MAX_SERVERS: usize = 3;
const SERVER_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_REPLY: usize = 4096;

/// Asks `servers` in order, or the host's servers if there are none.
pub(super) async fn forward(
    servers: &[IpAddr],
    query: &[u8],
    protocol: PortProtocol,
) -> Option<Vec<u8>> {
    let servers = if servers.is_empty() {
        host_servers()
    } else {
        servers.to_vec()
    };
    for server in servers.into_iter().take(MAX_SERVERS) {
        if let Ok(Ok(reply)) =
            tokio::time::timeout(SERVER_TIMEOUT, ask((server, 53).into(), query, protocol)).await
        {
            return Some(reply);
        }
    }
    None
}

fn host_servers() -> Vec<IpAddr> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let server = |line: &str| {
        line.strip_prefix("nameserver")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    let servers: Vec<_> = settings.lines().filter_map(server).collect();
    if servers.is_empty() {
        vec![Ipv4Addr::LOCALHOST.into()]
    } else {
        servers
    }
}

async fn ask(server: SocketAddr, query: &[u8], protocol: PortProtocol) -> io::Result<Vec<u8>> {
    if protocol == PortProtocol::Tcp {
        let mut socket = TcpStream::connect(server).await?;
        udp::write_message(&mut socket, query).await?;
        return udp::read_message(&mut socket).await;
    }
    let socket = UdpSocket::from_std(sockets::create(server.is_ipv6(), false)?.into())?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut reply = Vec::with_capacity(MAX_REPLY);
    // The first two bytes are the query's ID.
    while reply.get(..2) != query.get(..2) {
        reply.clear();
        socket.recv_buf(&mut reply).await?;
    }
    Ok(reply)
}
