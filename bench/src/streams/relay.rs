//! A TCP relay that adds latency, because many kernels lack netem. It loses no packets and has no congestion window.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_IN_FLIGHT: usize = 4096;

/// Relays one loopback port to another until the process exits.
pub fn start(from: u16, to: u16, round_trip: Duration) -> io::Result<()> {
    let listener = TcpListener::bind(("127.0.0.1", from))?;
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            // On an error, the client sees its connection close.
            let _ = TcpStream::connect(("127.0.0.1", to)).and_then(|far| {
                pipe(near.try_clone()?, far.try_clone()?, round_trip / 2)?;
                pipe(far, near, round_trip / 2)
            });
        }
    });
    Ok(())
}

fn pipe(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = sync_channel::<(Instant, Vec<u8>)>(CHUNKS_IN_FLIGHT);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if sender
                .send((Instant::now() + delay, buffer[..length].to_vec()))
                .is_err()
            {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)?;
        }
        to.shutdown(Shutdown::Write)
    });
    Ok(())
}
