//! Finds listeners in the kernel's socket tables, without connecting to them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use crate::{DriverError, DriverResult};

const ESTABLISHED_STATE: &str = "01";
const LISTEN_STATE: &str = "0A";
/// The state of a UDP socket that is bound but not connected.
const UNCONNECTED_STATE: &str = "07";
const LISTENERS_MAX: usize = 4_096;

/// The listeners in the network namespace of the process with this `/proc` directory. Blocking.
///
/// # Errors
/// `Unavailable` if the process has exited or is hidden.
pub fn process_listeners(process: &Path) -> DriverResult<Vec<SocketAddr>> {
    let mut found = Vec::new();
    // Reading a table walks the whole host's connection hash for milliseconds, even if it is empty.
    if !is_unused(process, "net/sockstat", "TCP: inuse 0") {
        found = read_table(process, "net/tcp").map_err(|e| {
            DriverError::Unavailable(format!("cannot list the instance's sockets: {e}"))
        })?;
    }
    if !is_unused(process, "net/sockstat6", "TCP6: inuse 0") {
        // A kernel without IPv6 has no such table.
        found.extend(read_table(process, "net/tcp6").unwrap_or_default());
    }
    Ok(found)
}

/// Whether the network namespace of the process has a TCP connection outside loopback. Blocking.
pub fn has_remote_connection(process: &Path) -> bool {
    let tables = [
        ("net/sockstat", "TCP: inuse 0", "net/tcp"),
        ("net/sockstat6", "TCP6: inuse 0", "net/tcp6"),
    ];
    let used = tables
        .into_iter()
        .filter(|(counters, zero, _)| !is_unused(process, counters, zero));
    used.filter_map(|(.., table)| File::open(process.join(table)).ok())
        .flat_map(|table| {
            BufReader::new(table)
                .lines()
                .take(LISTENERS_MAX)
                .map_while(Result::ok)
        })
        .filter_map(|row| parse_row(&row, ESTABLISHED_STATE))
        .any(|local| !local.ip().is_loopback())
}

/// Whether the namespace's socket counters have a line that starts with `zero`.
fn is_unused(process: &Path, counters: &str, zero: &str) -> bool {
    let text = std::fs::read_to_string(process.join(counters)).unwrap_or_default();
    text.lines().any(|line| line.starts_with(zero))
}

fn read_table(process: &Path, name: &str) -> io::Result<Vec<SocketAddr>> {
    let table = TableReader(Some(File::open(process.join(name))?));
    Ok(parse_listeners(BufReader::new(table)))
}

/// Ends a socket table after a short read, because asking for the end would repeat the kernel's walk.
struct TableReader<R>(Option<R>);

impl<R: Read> Read for TableReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // While more rows follow, the kernel returns nearly a page.
        const SHORT_READ: usize = 2_048;
        let count = self.0.as_mut().map_or(Ok(0), |file| file.read(buffer))?;
        if count < buffer.len().min(SHORT_READ) {
            self.0 = None;
        }
        Ok(count)
    }
}

/// The TCP and UDP ports on which programs listen in the caller's network namespace. Blocking.
pub fn host_ports() -> BTreeSet<u16> {
    let own = Path::new("/proc/self");
    let tables = ["net/udp", "net/udp6"].map(|name| File::open(own.join(name)));
    let udp = tables.into_iter().flatten().flat_map(|table| {
        let rows = BufReader::new(table).lines().skip(1).take(LISTENERS_MAX);
        rows.map_while(Result::ok)
            .filter_map(|row| parse_row(&row, UNCONNECTED_STATE))
    });
    let tcp = ["net/tcp", "net/tcp6"].map(|name| read_table(own, name).unwrap_or_default());
    let tcp = tcp.into_iter().flatten();
    udp.chain(tcp).map(|address| address.port()).collect()
}

/// Parses `/proc/net/tcp` or `tcp6`. Listeners come first, so the connections are not read.
pub fn parse_listeners(table: impl BufRead) -> Vec<SocketAddr> {
    let rows = table.lines().skip(1).take(LISTENERS_MAX);
    rows.map_while(|row| parse_row(&row.ok()?, LISTEN_STATE))
        .collect()
}

fn parse_row(row: &str, state: &str) -> Option<SocketAddr> {
    let mut columns = row.split_whitespace();
    let (address, port) = columns.nth(1)?.split_once(':')?;
    if columns.nth(1)? != state {
        return None;
    }
    // The kernel prints an address as 32-bit words in host byte order.
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        let word = u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(
        ip.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}
