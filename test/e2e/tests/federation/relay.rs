//! A loopback TCP relay whose link a test can cut.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

#[derive(Default)]
struct Link {
    is_cut: bool,
    is_closed: bool,
    streams: Vec<TcpStream>,
}

pub struct Relay {
    pub address: SocketAddr,
    link: Arc<Mutex<Link>>,
}

impl Relay {
    pub fn to(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let link = Arc::new(Mutex::new(Link::default()));
        let (shared, target) = (Arc::clone(&link), target.to_owned());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let mut link = shared.lock().unwrap();
                if link.is_closed {
                    return;
                }
                if !link.is_cut
                    && let Ok(server) = TcpStream::connect(&target)
                {
                    pipe(&client, &server);
                    pipe(&server, &client);
                    link.streams.extend([client, server]);
                }
            }
        });
        Self { address, link }
    }

    /// Closes all connections, and refuses new ones until [`Self::restore`].
    pub fn cut(&self) {
        let mut link = self.link.lock().unwrap();
        link.is_cut = true;
        for stream in link.streams.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    pub fn restore(&self) {
        self.link.lock().unwrap().is_cut = false;
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.cut();
        self.link.lock().unwrap().is_closed = true;
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

fn pipe(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}
