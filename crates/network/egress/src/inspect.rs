//! Checks the TLS server name or HTTP host of connections allowed by name, because one address can
//! serve many hosts.

use std::io::Cursor;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::access::HostAccess;
use crate::authority::BoxedResult;
use crate::policy::Route;
use crate::relay::Relay;
use crate::{http, tcp, upstream};

/// Maximum number of bytes to buffer while detecting the protocol.
const SNIFF_BYTES_MAX: usize = 64 << 10;

pub(crate) const SNIFF_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

#[derive(Debug, PartialEq)]
enum Protocol {
    /// TLS with its SNI host name, which is empty if absent or unreadable.
    Tls(String),
    Http,
    /// A protocol that names no host, or in which the server speaks first.
    Other,
}

/// Matches every TLS record type, because servers skip some before the `ClientHello`.
pub(crate) fn is_tls_record(first: u8) -> bool {
    (20..=24).contains(&first)
}

/// Detects the protocol from a connection's first bytes. Returns `None` if more are needed.
fn protocol(mut prefix: &[u8]) -> Option<Protocol> {
    match prefix.first()? {
        first if is_tls_record(*first) => {
            let mut acceptor = rustls::server::Acceptor::default();
            while acceptor.read_tls(&mut prefix).is_ok_and(|read| read > 0) {}
            let hello = acceptor.accept().transpose()?.ok();
            Some(Protocol::Tls(
                hello
                    .and_then(|hello| {
                        let hello = hello.client_hello();
                        let name = hello.server_name()?.trim_end_matches('.');
                        Some(name.to_ascii_lowercase())
                    })
                    .unwrap_or_default(),
            ))
        }
        first => {
            let line = prefix
                .split_inclusive(|byte| *byte == b'\n')
                .next()?
                .to_ascii_lowercase();
            let has = |text: &[u8]| line.windows(text.len()).any(|part| part == text);
            // These are the bytes that some web servers skip as whitespace before a request.
            if matches!(first, 9..=13 | 28..=32 | 0x85 | 0xa0) && !line.contains(&0)
                || has(b"http/")
                || line.starts_with(b"get") && has(b"/")
            {
                return Some(Protocol::Http);
            }
            let is_binary = line.split(|byte| *byte == b' ').next()?.contains(&0);
            let is_git = line.get(4..8) == Some(b"git-") && line.ends_with(b"\0");
            (is_binary || is_git || line.ends_with(b"\n")).then_some(Protocol::Other)
        }
    }
}

/// Rejects a connection whose target host cannot be determined.
fn reject_unknown_host(relay: &Relay, route: &Route, description: &str) -> BoxedResult<()> {
    relay.policy.record_denial(format!(
        "{} ({description} needs its address listed)",
        route.to
    ));
    Ok(())
}

pub(crate) async fn inspect_and_forward(
    relay: &Relay,
    route: &Route,
    mut client: TcpStream,
    server: TcpStream,
) -> BoxedResult<()> {
    let (mut prefix, mut greeting) = (Vec::with_capacity(4_096), [0]);
    // On such a route, only a TLS handshake that names a model API is of interest.
    let is_unrestricted = relay.policy.is_unrestricted(route);
    let protocol = loop {
        tokio::select! {
            read = client.read_buf(&mut prefix) => if read? == 0 { break Protocol::Other },
            () = tokio::time::sleep(SNIFF_TIMEOUT), if !prefix.is_empty() => return reject_unknown_host(relay, route, "a protocol that may be HTTP"),
            _ = server.peek(&mut greeting) => break Protocol::Other,
        }
        if is_unrestricted && !prefix.first().copied().is_some_and(is_tls_record) {
            break Protocol::Other;
        }
        match protocol(&prefix) {
            Some(known) => break known,
            None if prefix.len() > SNIFF_BYTES_MAX => return Ok(()),
            None => {}
        }
    };
    if !is_unrestricted && prefix.starts_with(b"PRI * HTTP/2") {
        return reject_unknown_host(relay, route, "HTTP/2 without TLS");
    }
    forward_as(protocol, (relay, route), prefix, client, server).await
}

async fn forward_as(
    protocol: Protocol,
    (relay, route): (&Relay, &Route),
    prefix: Vec<u8>,
    client: TcpStream,
    mut server: TcpStream,
) -> BoxedResult<()> {
    match protocol {
        Protocol::Http => {
            let client = Box::new(replayed(prefix, client));
            return http::proxy_connection(relay, (route, None), client, Box::new(server)).await;
        }
        Protocol::Tls(mut host) => {
            // Clients send no server name to an IP address.
            if host.is_empty() && route.is_guarded() {
                host = route.to.ip().to_string();
            }
            let Some(access) = relay.policy.host_access(route, &host, true) else {
                return Ok(client.set_zero_linger()?);
            };
            // At a filtered address, a request inside another host's TLS could name the filtered host.
            if access != HostAccess::Open
                || route.is_filtered
                || relay.policy.credentials(route, &host).any(|it| it.tls)
            {
                return intercept((relay, route), &host, replayed(prefix, client), server).await;
            }
        }
        Protocol::Other if route.is_guarded() => {
            if !prefix.is_empty() {
                let denial = format!("{} (only HTTP/1 is allowed there)", route.to);
                relay.policy.record_denial(denial);
            }
            return Ok(client.set_zero_linger()?);
        }
        Protocol::Other
            if matches!(route.to.port(), 80 | 443)
                && !route.allows_any_host
                && !prefix.starts_with(b"SSH-")
                && !prefix.is_empty() =>
        {
            return Ok(client.set_zero_linger()?);
        }
        Protocol::Other => {}
    }
    server.write_all(&prefix).await?;
    tcp::forward(client, server).await;
    Ok(())
}

/// The client's stream, with the bytes that were read to detect its protocol put back.
fn replayed(prefix: Vec<u8>, client: TcpStream) -> impl http::Stream {
    let (from, to) = client.into_split();
    tokio::io::join(Cursor::new(prefix).chain(from), to)
}

/// Terminates TLS once the server has proved that it is `host`, and proxies the requests.
async fn intercept(
    (relay, route): (&Relay, &Route),
    host: &str,
    client: impl http::Stream + 'static,
    server: TcpStream,
) -> BoxedResult<()> {
    let Some(authority) = &relay.authority else {
        return reject_unknown_host(relay, route, "TLS");
    };
    let server = upstream::verify(relay, route, host, server).await?;
    let mut client = Box::new(authority.acceptor(host)?.accept(client).await?);
    if let Some(max) = route.buffer_max() {
        client.get_mut().1.set_buffer_limit(Some(max));
    }
    http::proxy_connection(relay, (route, Some(host)), client, server).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_http_requests_are_always_inspected() {
        for text in [
            "GET / HTTP/1.1\r\n",
            "\r\n",
            "x /\u{1} http/1.0\n",
            "GET /\n",
            "PRI * HTTP/2.0\r\n",
        ] {
            assert_eq!(protocol(text.as_bytes()), Some(Protocol::Http), "{text:?}");
        }
        for text in ["", "POST /a", "POST /\0", "\u{16}\u{3}"] {
            assert_eq!(protocol(text.as_bytes()), None, "{text:?}");
        }
        for text in [
            "SSH-2.0-x\r\n",
            "*1\r\n",
            "0020git-upload-pack /a\0host=b\0",
            "\0\0\0\u{8}",
        ] {
            assert_eq!(protocol(text.as_bytes()), Some(Protocol::Other), "{text:?}");
        }
    }
}
