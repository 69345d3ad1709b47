//! Reports readiness and status to systemd for `Type=notify` units.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Names the socket that is told.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// Whether systemd has started this server.
pub(crate) fn is_service() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Ready for work. Without the variable nobody wants to know.
pub(crate) fn ready() {
    if let Some(socket) = std::env::var_os(VARIABLE)
        && let Err(e) = tell(&socket, b"READY=1")
    {
        tracing::warn!(error = %e, ?socket, "cannot notify systemd that this server is ready");
    }
}

/// What `systemctl status` and `prismctl doctor` show until the next start.
pub(crate) fn status(text: &str) {
    if let Some(socket) = std::env::var_os(VARIABLE) {
        // systemd takes one line, and 4 KiB at most.
        let words: Vec<&str> = text[..text.floor_char_boundary(2_000)]
            .split_whitespace()
            .collect();
        let _it_is_in_the_log_too = tell(&socket, format!("STATUS={}", words.join(" ")).as_bytes());
    }
}

fn tell(socket: &OsStr, state: &[u8]) -> io::Result<()> {
    // `@` stands for the zero byte that names without a file begin with.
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
    fn a_socket_is_told_by_its_path_and_by_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("prism-notify-{}", std::process::id());
        let named = SocketAddr::from_abstract_name(&name).unwrap();
        let sockets = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&named)),
        ];
        for (address, socket) in sockets {
            tell(&address, b"READY=1").unwrap();
            let mut said = [0; 16];
            let n = socket.unwrap().recv(&mut said).unwrap();
            assert_eq!(&said[..n], b"READY=1");
        }
        assert!(tell(dir.path().join("none").as_os_str(), b"READY=1").is_err());
    }
}
