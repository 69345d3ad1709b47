//! Sends the relay's DNS queries to the service network's gateway and to upstream servers.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use prism_types::service_net;
use simple_dns::rdata::RData;
use simple_dns::{Packet, PacketFlag, RCODE};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

use crate::dns_transport::{read_message, write_message};
use crate::namespace::SocketFactory;
use crate::policy::Policy;

const PORT: u16 = 53;
/// Shorter than a client's timeout, so that the next server can still answer.
const FAILOVER: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The servers in the `dns` setting that the egress rules allow. Fails if they allow none.
pub(crate) fn configured(policy: &Policy) -> Result<Vec<SocketAddr>, String> {
    let wanted = &policy.settings.dns;
    let routes = wanted
        .iter()
        .filter_map(|server| policy.route((*server, PORT).into()));
    let allowed: Vec<_> = routes
        .filter(|route| route.is_open)
        .map(|route| route.to)
        .collect();
    match wanted.first() {
        Some(first) if allowed.is_empty() => Err(format!(
            "dns: the egress rules allow none of the name servers; add {} to `network`",
            SocketAddr::new(*first, PORT)
        )),
        _ => Ok(allowed),
    }
}

/// The host's first name server.
pub(crate) fn of_host() -> Option<SocketAddr> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").ok()?;
    let server: IpAddr = settings
        .lines()
        .find_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok())?;
    Some((server, PORT).into())
}

/// Asks from inside the member's namespace, because the gateway identifies clients by address.
pub(crate) async fn ask_gateway(inside: &SocketFactory, query: &[u8]) -> Option<Vec<u8>> {
    let socket = inside
        .create(|| crate::udp::connected((service_net::GATEWAY, PORT).into()))
        .await?;
    let reply = exchange(socket, query, FAILOVER).await?;
    let connect = async {
        let socket = inside.create(TcpSocket::new_v4).await?;
        socket
            .connect((service_net::GATEWAY, PORT).into())
            .await
            .ok()
    };
    Some(complete(query, reply, connect).await)
}

/// Asks the servers in order until one has a definite answer. Returns the last reply.
pub(crate) async fn ask(servers: &[SocketAddr], query: &[u8]) -> Option<Vec<u8>> {
    let mut last = None;
    for (index, server) in servers.iter().enumerate() {
        let timeout = if index + 1 == servers.len() {
            TIMEOUT
        } else {
            FAILOVER
        };
        if let Ok(socket) = crate::udp::connected(*server)
            && let Some(reply) = exchange(socket, query, timeout).await
        {
            let connect = async { TcpStream::connect(*server).await.ok() };
            let reply = complete(query, reply, connect).await;
            if matches!(addresses(&reply), Ok(_) | Err(RCODE::NameError)) {
                return Some(reply);
            }
            last = Some(reply);
        }
    }
    last
}

async fn exchange(socket: std::net::UdpSocket, query: &[u8], timeout: Duration) -> Option<Vec<u8>> {
    let socket = UdpSocket::from_std(socket).ok()?;
    socket.send(query).await.ok()?;
    let mut reply = vec![0; 4_096];
    let length = tokio::time::timeout(timeout, socket.recv(&mut reply))
        .await
        .ok()?
        .ok()?;
    reply.truncate(length);
    let has_same_id = reply.get(..2) == query.get(..2);
    has_same_id.then_some(reply)
}

/// Repeats a query over TCP if its reply is truncated. If that fails, the truncated reply stays.
async fn complete(
    query: &[u8],
    reply: Vec<u8>,
    connect: impl Future<Output = Option<TcpStream>>,
) -> Vec<u8> {
    // A truncated reply may not parse, so this reads the header's TC bit.
    if reply.get(2).is_none_or(|flags| flags & 0b10 == 0) {
        return reply;
    }
    let whole = tokio::time::timeout(FAILOVER, async {
        let mut stream = connect.await?;
        write_message(&mut stream, query).await?;
        read_message(&mut stream).await
    });
    whole.await.ok().flatten().unwrap_or(reply)
}

/// The gateway's reply for the client, if it is authoritative.
pub(crate) fn final_answer(reply: &[u8]) -> Option<Vec<u8>> {
    Packet::parse(reply)
        .ok()?
        .has_flags(PacketFlag::AUTHORITATIVE_ANSWER)
        .then(|| reply.to_vec())
}

/// The addresses in a reply, or its error code.
pub(crate) fn addresses(reply: &[u8]) -> Result<Vec<IpAddr>, RCODE> {
    let packet = Packet::parse(reply).map_err(|_| RCODE::ServerFailure)?;
    if packet.rcode() != RCODE::NoError {
        return Err(packet.rcode());
    }
    let found = packet
        .answers
        .iter()
        .filter_map(|record| match &record.rdata {
            RData::A(data) => Some(IpAddr::V4(data.address.into())),
            RData::AAAA(data) => Some(IpAddr::V6(data.address.into())),
            _ => None,
        });
    Ok(found.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(code: RCODE, flags: PacketFlag) -> Vec<u8> {
        let mut packet = Packet::new_reply(7);
        packet.set_flags(flags);
        *packet.rcode_mut() = code;
        packet.build_bytes_vec().unwrap()
    }

    fn server(code: RCODE) -> SocketAddr {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || {
            let (_, client) = socket.recv_from(&mut [0; 512]).unwrap();
            socket
                .send_to(&reply(code, PacketFlag::empty()), client)
                .unwrap();
        });
        address
    }

    #[test]
    fn only_an_authoritative_reply_of_the_gateway_is_final() {
        let missing = reply(RCODE::NameError, PacketFlag::AUTHORITATIVE_ANSWER);
        assert_eq!(final_answer(&missing), Some(missing));
        assert_eq!(
            final_answer(&reply(RCODE::NameError, PacketFlag::empty())),
            None
        );
    }

    #[tokio::test]
    async fn a_truncated_reply_is_completed_over_tcp() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (mut server, _) = listener.accept().await.unwrap();
        write_message(&mut server, b"whole").await.unwrap();
        let truncated = reply(RCODE::NoError, PacketFlag::TRUNCATION);
        assert_eq!(
            complete(b"query", truncated, async { client.ok() }).await,
            b"whole"
        );
        assert_eq!(read_message(&mut server).await.unwrap(), b"query");
    }

    #[tokio::test]
    async fn the_next_server_answers_when_one_fails() {
        let servers = [RCODE::ServerFailure, RCODE::NameError].map(server);
        let query = Packet::new_query(7).build_bytes_vec().unwrap();
        assert_eq!(
            addresses(&ask(&servers, &query).await.unwrap()),
            Err(RCODE::NameError)
        );
    }

    #[test]
    fn a_name_server_needs_an_egress_rule() {
        let with_rule = |rule: &str| {
            let settings = crate::Settings {
                allow: vec![rule.parse().unwrap()],
                dns: vec![[127, 0, 0, 9].into()],
                ..Default::default()
            };
            configured(&Policy::new(settings, Default::default()))
        };
        assert!(with_rule("internet").unwrap_err().contains("127.0.0.9:53"));
        assert_eq!(with_rule("127.0.0.9:53").unwrap().len(), 1);
    }
}
