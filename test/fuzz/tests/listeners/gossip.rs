//! Fuzzes the gossip port with datagrams that use no key or the wrong key.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use prism_fuzz::{Rng, mutated};
use prism_gossip::protocol::{BootNonce, MAX_BODY, Sealer};
use prism_gossip::{GossipKey, KeyRing};
use prism_types::Id;

use super::net::Tally;
use super::site::TestServers;

/// Number of mutated datagrams per round.
const DATAGRAMS: usize = 600;
/// Position of the key ID in a datagram.
const KEY_ID: std::ops::Range<usize> = 5..9;
/// Number of datagrams that always fit in the socket buffer.
const BURST: usize = 64;

fn encrypted(cluster: Id, n: u8, body: &[u8]) -> Vec<u8> {
    let ring = KeyRing::new(GossipKey::from_bytes([n; 32]));
    Sealer::new(cluster, BootNonce([n; 16]), &ring).seal(&ring, body)
}

/// One datagram of each kind that can be built without the cluster's key.
fn seeds(servers: &TestServers) -> Vec<Vec<u8>> {
    let unknown_key = encrypted(servers.cluster, 3, b"\x01something that nobody reads");
    // A valid key ID on a datagram encrypted with another key.
    let mut wrong_key = unknown_key.clone();
    wrong_key[KEY_ID].copy_from_slice(&servers.key);
    vec![
        encrypted(Id(7), 3, b"of another cluster"),
        encrypted(servers.cluster, 4, &[0; MAX_BODY]),
        unknown_key,
        wrong_key,
        b"\x02another version of it, which is long enough to be one of ours".to_vec(),
        vec![1],
        vec![1; 4_000],
        Vec::new(),
    ]
}

fn has_response(socket: &UdpSocket) -> bool {
    let mut bytes = [0; 2_048];
    socket.recv_from(&mut bytes).is_ok()
}

pub fn datagrams(servers: &TestServers, round: u64) -> Tally {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let timeout = Some(Duration::from_millis(2));
    socket.set_read_timeout(timeout).expect("a socket's time");
    let to: SocketAddr = servers.members;
    let mut rng = Rng::new(300 + round);
    let seeds = seeds(servers);
    let mutants = (0..DATAGRAMS).map(|_| mutated(&mut rng, &seeds));
    let all: Vec<Vec<u8>> = seeds.iter().cloned().chain(mutants).collect();
    let mut tally = Tally::default();
    for (n, datagram) in all.iter().enumerate() {
        // The kernel rejects oversized datagrams.
        let datagram = &datagram[..datagram.len().min(60_000)];
        if socket.send_to(datagram, to).is_ok() {
            tally.cases += 1;
        }
        if n % BURST == 0 && has_response(&socket) {
            tally
                .failures
                .push("gossip has answered an outsider".to_owned());
        }
    }
    tally
}
