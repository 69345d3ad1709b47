//! Selects the relay's upstream name servers, and queries the service network's gateway.

use std::net::SocketAddr;

use prism_dns::{FAILOVER_TIMEOUT, PORT, exchange, retry_if_truncated};
use prism_types::service_net;
use simple_dns::{Packet, PacketFlag};
use tokio::net::{TcpSocket, UdpSocket};

use crate::namespace::SocketFactory;
use crate::policy::{Policy, Route};

/// The servers in the `dns` setting that the egress rules allow. Fails if they allow none.
pub(crate) fn configured(policy: &Policy) -> Result<Vec<SocketAddr>, String> {
    let wanted = &policy.settings.dns;
    let routes = wanted
        .iter()
        .filter_map(|server| policy.route((*server, PORT).into()));
    let allowed: Vec<_> = routes
        .filter(Route::carries_udp)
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

/// Asks from inside the member's namespace, because the gateway identifies clients by address.
pub(crate) async fn ask_gateway(inside: &SocketFactory, query: &[u8]) -> Option<Vec<u8>> {
    let socket = inside
        .create(|| crate::udp::connected((service_net::GATEWAY, PORT).into()))
        .await?;
    let socket = UdpSocket::from_std(socket).ok()?;
    let reply = tokio::time::timeout(FAILOVER_TIMEOUT, exchange(&socket, query))
        .await
        .ok()?
        .ok()?;
    let connect = async {
        let socket = inside.create(TcpSocket::new_v4).await?;
        socket
            .connect((service_net::GATEWAY, PORT).into())
            .await
            .ok()
    };
    Some(retry_if_truncated(query, reply, connect).await)
}

/// The gateway's reply for the client, if it is authoritative.
pub(crate) fn final_answer(reply: &[u8]) -> Option<Vec<u8>> {
    Packet::parse(reply)
        .ok()?
        .has_flags(PacketFlag::AUTHORITATIVE_ANSWER)
        .then(|| reply.to_vec())
}

#[cfg(test)]
mod tests {
    use simple_dns::RCODE;

    use super::*;

    fn reply(code: RCODE, flags: PacketFlag) -> Vec<u8> {
        let mut packet = Packet::new_reply(7);
        packet.set_flags(flags);
        *packet.rcode_mut() = code;
        packet.build_bytes_vec().unwrap()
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
