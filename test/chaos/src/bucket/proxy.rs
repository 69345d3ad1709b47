//! A TCP proxy for HTTP/1 that can fail every request, also on connections that are already open.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

/// Longer than a client waits for a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const METHODS: [&[u8]; 5] = [b"GET /", b"PUT /", b"POST /", b"HEAD /", b"DELETE /"];

/// How the bucket fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFailure {
    /// Closes the connection without a response.
    Disconnect,
    /// Never responds on this connection, even after the failure has ended.
    Hang,
    /// Responds with this status.
    Status(u16),
}

#[derive(Debug, Default)]
struct ProxyState {
    failure: Option<BucketFailure>,
    /// Requests to forward before the failure begins.
    spared: u64,
    failed: u64,
}

impl ProxyState {
    fn next_request(&mut self) -> Option<BucketFailure> {
        let failure = self.failure.filter(|_| self.spared == 0);
        self.spared = self.spared.saturating_sub(1);
        self.failed += u64::from(failure.is_some());
        failure
    }
}

/// Controls the proxy, which runs until the process exits.
#[derive(Debug)]
pub struct FaultyProxy {
    state: Arc<Mutex<ProxyState>>,
}

impl FaultyProxy {
    /// Forwards the listener's connections to `upstream`.
    pub fn start(listener: TcpListener, upstream: SocketAddr) -> Self {
        let state = Arc::<Mutex<ProxyState>>::default();
        let shared = state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = shared.clone();
                thread::spawn(move || {
                    // The client sees an error as a closed connection.
                    let _ = serve(&client, upstream, &state);
                    let _ = client.shutdown(Shutdown::Both);
                });
            }
        });
        Self { state }
    }

    /// Forwards `spared` more requests, and fails all later ones.
    pub fn fail(&self, failure: BucketFailure, spared: u64) {
        *self.state.lock() = ProxyState {
            failure: Some(failure),
            spared,
            failed: 0,
        };
    }

    /// Forwards new requests again.
    pub fn recover(&self) {
        self.state.lock().failure = None;
    }

    /// Counts the requests that the latest failure has hit.
    pub fn failed_requests(&self) -> u64 {
        self.state.lock().failed
    }
}

fn serve(
    mut client: &TcpStream,
    upstream: SocketAddr,
    state: &Mutex<ProxyState>,
) -> io::Result<()> {
    client.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let server = TcpStream::connect(upstream)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let failure = thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut &server, &mut { client }));
        let failure = forward_requests(client, &server, state);
        let _ = server.shutdown(Shutdown::Both);
        failure
    })?;
    match failure {
        None | Some(BucketFailure::Disconnect) => return Ok(()),
        Some(BucketFailure::Hang) => {}
        Some(BucketFailure::Status(status)) => {
            let headers = "Content-Length: 0\r\nConnection: close";
            write!(client, "HTTP/1.1 {status} Injected\r\n{headers}\r\n\r\n")?;
            client.shutdown(Shutdown::Write)?;
        }
    }
    // Closing with unread data would reset the connection, and could discard the response.
    io::copy(&mut client, &mut io::sink()).map(drop)
}

/// Returns at the first request that must fail, or with `None` when the client has closed the connection.
fn forward_requests(
    mut client: &TcpStream,
    mut server: &TcpStream,
    state: &Mutex<ProxyState>,
) -> io::Result<Option<BucketFailure>> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let bytes = match client.read(&mut buffer)? {
            0 => return Ok(None),
            length => &buffer[..length],
        };
        // The client does not pipeline requests, so each one begins a read.
        if METHODS.iter().any(|method| bytes.starts_with(method))
            && let Some(failure) = state.lock().next_request()
        {
            return Ok(Some(failure));
        }
        server.write_all(bytes)?;
    }
}
