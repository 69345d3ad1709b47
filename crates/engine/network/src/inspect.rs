//! Checks the TLS server name or HTTP host of connections allowed by name, because one address can
//! serve many hosts.

use std::io::Cursor;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::authority::BoxedResult;
use crate::policy::Route;
use crate::relay::Relay;
use crate::{http, tcp};

/// Most bytes before the protocol is known.
const OPENING_MAX: usize = 64 << 10;

const UNDECIDED: std::time::Duration = std::time::Duration::from_secs(5);

#[derive(Debug, PartialEq)]
enum Protocol {
    /// With the server's name; empty if it has none or cannot be read.
    Tls(String),
    Http,
    /// It names no host, or the server speaks first.
    Other,
}

/// `None` while more is needed.
fn protocol(mut opening: &[u8]) -> Option<Protocol> {
    match opening.first()? {
        // Every kind of record: servers pass over some before the greeting.
        20..=24 => {
            let mut acceptor = rustls::server::Acceptor::default();
            while acceptor.read_tls(&mut opening).is_ok_and(|read| read > 0) {}
            let hello = acceptor.accept().transpose()?.ok();
            Some(Protocol::Tls(
                hello
                    .and_then(|hello| {
                        Some(hello.client_hello().server_name()?.to_ascii_lowercase())
                    })
                    .unwrap_or_default(),
            ))
        }
        first => {
            let line = opening
                .split_inclusive(|byte| *byte == b'\n')
                .next()?
                .to_ascii_lowercase();
            let has = |text: &[u8]| line.windows(text.len()).any(|part| part == text);
            // All that some web server takes for a blank before a request.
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

/// Ends a connection in which no host can be read.
fn unknown(relay: &Relay, route: &Route, what: &str) -> BoxedResult<()> {
    relay
        .policy
        .note_refused(format!("{} ({what} needs its address listed)", route.to));
    Ok(())
}

pub(crate) async fn carry(
    relay: &Relay,
    route: &Route,
    mut run: TcpStream,
    server: TcpStream,
) -> BoxedResult<()> {
    let (mut opening, mut greeting) = (Vec::with_capacity(4_096), [0]);
    let protocol = loop {
        tokio::select! {
            read = run.read_buf(&mut opening) => if read? == 0 { break Protocol::Other },
            () = tokio::time::sleep(UNDECIDED), if !opening.is_empty() => return unknown(relay, route, "a protocol that may be HTTP"),
            _ = server.peek(&mut greeting) => break Protocol::Other,
        }
        match protocol(&opening) {
            Some(known) => break known,
            None if opening.len() > OPENING_MAX => return Ok(()),
            None => {}
        }
    };
    if opening.starts_with(b"PRI * HTTP/2") {
        return unknown(relay, route, "HTTP/2 without TLS");
    }
    carry_as(protocol, (relay, route), opening, run, server).await
}

async fn carry_as(
    protocol: Protocol,
    (relay, route): (&Relay, &Route),
    opening: Vec<u8>,
    run: TcpStream,
    mut server: TcpStream,
) -> BoxedResult<()> {
    let replayed = |opening: Vec<u8>, run: TcpStream| {
        let (from, to) = run.into_split();
        tokio::io::join(Cursor::new(opening).chain(from), to)
    };
    match (protocol, &relay.authority) {
        (Protocol::Http, _) => {
            http::carry(
                &relay.policy,
                (route, None),
                Box::new(replayed(opening, run)),
                Box::new(server),
            )
            .await
        }
        (Protocol::Tls(host), _) if !relay.policy.admits(route, &host) => {
            Ok(run.set_zero_linger()?)
        }
        (Protocol::Tls(host), Some(authority))
            if relay
                .policy
                .credentials(route, &host)
                .any(|credential| credential.tls) =>
        {
            let server = authority
                .connector
                .connect(host.clone().try_into()?, server)
                .await;
            let server =
                server.inspect_err(|e| relay.policy.note_refused(format!("{host} ({e})")))?;
            let run = authority
                .acceptor(&host)?
                .accept(replayed(opening, run))
                .await?;
            http::carry(
                &relay.policy,
                (route, Some(&host)),
                Box::new(run),
                Box::new(server),
            )
            .await
        }
        (Protocol::Other, _)
            if matches!(route.to.port(), 80 | 443)
                && !route.is_open
                && !opening.starts_with(b"SSH-")
                && !opening.is_empty() =>
        {
            Ok(run.set_zero_linger()?)
        }
        _ => {
            server.write_all(&opening).await?;
            tcp::carry(run, server).await;
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_web_server_would_answer_is_never_passed_unread() {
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
