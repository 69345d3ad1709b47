//! A read-only registry on loopback, whose connections share one slow link.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const CHUNK_BYTES: usize = 32 << 10;
/// Unused time on the link is lost, except for this much, which makes up for late wake-ups.
const BURST: Duration = Duration::from_millis(10);

/// The media type and body of each path.
pub(super) type RegistryFiles = BTreeMap<String, (String, Vec<u8>)>;

struct SlowRegistry {
    files: RegistryFiles,
    bits_per_s: u64,
    /// When the link has sent everything so far.
    idle_at: Mutex<Instant>,
}

/// Serves `files` until the process exits.
pub(super) fn serve_slowly(files: RegistryFiles, bits_per_s: u64) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let registry = Arc::new(SlowRegistry {
        files,
        bits_per_s,
        idle_at: Mutex::new(Instant::now()),
    });
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let registry = Arc::clone(&registry);
            std::thread::spawn(move || registry.respond(&stream));
        }
    });
    Ok(address)
}

impl SlowRegistry {
    fn respond(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let path = head.first().and_then(|line| line.split(' ').nth(1));
        let (status, media_type, body) = match path.and_then(|path| self.files.get(path)) {
            Some((media_type, body)) => ("200 OK", media_type.as_str(), &body[..]),
            None => ("404 Not Found", "text/plain", &[][..]),
        };
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {media_type}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        for chunk in body.chunks(CHUNK_BYTES) {
            std::thread::sleep(self.delay(chunk.len()));
            stream.write_all(chunk)?;
        }
        Ok(())
    }

    /// Reserves the link for `bytes`, and returns the time until they have passed it.
    fn delay(&self, bytes: usize) -> Duration {
        let (now, mut idle_at) = (Instant::now(), self.idle_at.lock());
        let start = (*idle_at).max(now.checked_sub(BURST).unwrap_or(now));
        *idle_at = start + Duration::from_secs_f64(bytes as f64 * 8.0 / self.bits_per_s as f64);
        idle_at.saturating_duration_since(now)
    }
}
