//! Reports readiness and status to systemd for `Type=notify` units.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Environment variable that holds the address of systemd's notification socket.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Whether systemd has started this server.
pub(crate) fn is_service() -> bool {
    std::env::var_os(SOCKET_VARIABLE).is_some()
}

/// Reports that the server is ready. Does nothing if `NOTIFY_SOCKET` is unset.
pub(crate) fn ready() {
    if let Some(socket) = std::env::var_os(SOCKET_VARIABLE)
        && let Err(e) = send(&socket, b"READY=1")
    {
        tracing::warn!(error = %e, ?socket, "cannot notify systemd that this server is ready");
    }
}

/// Sets the status that `systemctl status` and `prismctl doctor` show until the next start.
pub(crate) fn status(text: &str) {
    if let Some(socket) = std::env::var_os(SOCKET_VARIABLE) {
        // systemd takes one line, and 4 KiB at most.
        let words: Vec<&str> = text[..text.floor_char_boundary(2_000)]
            .split_whitespace()
            .collect();
        // The status is also in the log.
        let _ = send(&socket, format!("STATUS={}", words.join(" ")).as_bytes());
    }
}

fn send(socket: &OsStr, state: &[u8]) -> io::Result<()> {
    // `@` stands for the leading NUL byte of an abstract socket name.
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state, &address)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]
    use super::*;

    #[test]
    fn notifies_path_and_abstract_sockets() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("prism-notify-{}", std::process::id());
        let named = SocketAddr::from_abstract_name(&name).unwrap();
        let sockets = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&named)),
        ];
        for (address, socket) in sockets {
            send(&address, b"READY=1").unwrap();
            let mut buffer = [0; 16];
            let n = socket.unwrap().recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..n], b"READY=1");
        }
        assert!(send(dir.path().join("none").as_os_str(), b"READY=1").is_err());
    }
}
