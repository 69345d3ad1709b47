//! Passes the login link to a browser through a loopback redirect that only this user can follow.
//! Every local user can read a command line, and Snap or Flatpak browsers cannot read a private file.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fs, io};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Browsers open spare connections that stay silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const REFUSAL: &str = "HTTP/1.0 403 Forbidden\r\n\r\nOpen the link that prismctl printed.\n";
const ESTABLISHED: &str = "01";

/// Returns once a process of this user has been redirected to `url`.
pub(super) async fn serve_once(listener: &TcpListener, url: &str) -> io::Result<()> {
    let url = url.replace(char::is_control, "");
    let redirect =
        format!("HTTP/1.0 303 See Other\r\nlocation: {url}\r\ncontent-length: 0\r\n\r\n");
    loop {
        let (mut stream, client) = listener.accept().await?;
        let request = tokio::time::timeout(REQUEST_TIMEOUT, requests_login(&mut stream)).await;
        if !matches!(request, Ok(Ok(true))) {
            continue;
        }
        let sockets = fs::read_to_string("/proc/net/tcp")?;
        let owner = client_uid(&sockets, client, listener.local_addr()?);
        if owner == Some(rustix::process::geteuid().as_raw()) {
            return stream.write_all(redirect.as_bytes()).await;
        }
        let _may_have_left = stream.write_all(REFUSAL.as_bytes()).await;
    }
}

/// Reads all headers, because closing with unread data would reset the connection.
async fn requests_login(stream: &mut TcpStream) -> io::Result<bool> {
    let (mut head, mut limited) = (Vec::<u8>::new(), stream.take(256 << 10));
    while !head.ends_with(b"\r\n\r\n") {
        if limited.read_buf(&mut head).await? == 0 {
            return Ok(false);
        }
    }
    Ok(head.starts_with(b"GET /login "))
}

/// Finds a connection in the text of `/proc/net/tcp`. Closing sockets can be listed as root's.
fn client_uid(sockets: &str, client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let (client, server) = (proc_address(client)?, proc_address(server)?);
    sockets.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        match fields[..] {
            [_, from, to, ESTABLISHED, _, _, _, uid, ..] if from == client && to == server => {
                uid.parse().ok()
            }
            _ => None,
        }
    })
}

fn proc_address(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else {
        return None;
    };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Some(format!("{ip:08X}:{:04X}", address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clients_established_socket_identifies_it() {
        let sockets = "0: 0100007F:0050 0100007F:000A 01 0:0 0:0 0 1000 0\n\
                       1: 0100007F:000A 0100007F:0050 01 0:0 0:0 0 1001 0\n\
                       2: 0100007F:000B 0100007F:0050 05 0:0 0:0 0 0 0";
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        assert_eq!(client_uid(sockets, at(10), at(80)), Some(1001));
        assert_eq!(client_uid(sockets, at(11), at(80)), None);
    }
}
