//! Handles DNS queries and relays other UDP traffic through one host socket per flow.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_local};

use crate::namespace::{MTU, is_resolver};
use crate::packet::AddressPair;
use crate::policy::Route;
use crate::relay::Relay;

const FLOWS_MAX: usize = 256;
const QUEUE_CAPACITY: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(crate) struct Flows {
    open: HashMap<AddressPair, mpsc::Sender<Vec<u8>>>,
    dns_queries: JoinSet<()>,
}

pub(crate) fn connected(to: SocketAddr) -> io::Result<UdpSocket> {
    let any = if to.is_ipv4() {
        IpAddr::from([0; 4])
    } else {
        IpAddr::from([0_u8; 16])
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

impl Flows {
    /// Closes the flows that the current rules do not allow.
    pub(crate) fn close_revoked(&mut self, relay: &Relay) {
        self.open.retain(|(_, to), _| {
            relay
                .policy
                .route(*to)
                .is_some_and(|route| route.carries_udp())
        });
    }

    pub(crate) fn handle_datagram(
        &mut self,
        relay: &Rc<Relay>,
        endpoints @ (from, to): AddressPair,
        payload: Vec<u8>,
    ) {
        let relay = relay.clone();
        if is_resolver(to) {
            while self.dns_queries.try_join_next().is_some() {}
            if self.dns_queries.len() < FLOWS_MAX {
                self.dns_queries.spawn_local(async move {
                    if let Some(reply) = crate::dns::answer_udp(&relay, &payload).await {
                        relay.device.send_udp((to, from), &reply);
                    }
                });
            }
            return;
        }
        if self
            .open
            .get(&endpoints)
            .is_none_or(mpsc::Sender::is_closed)
        {
            let Some(route) = relay.policy.route(to).filter(Route::carries_udp) else {
                return;
            };
            self.open.retain(|_, flow| !flow.is_closed());
            if let Some(evicted) = self.open.keys().nth(FLOWS_MAX).copied() {
                self.open.remove(&evicted);
            }
            let (flow, queue) = mpsc::channel(QUEUE_CAPACITY);
            spawn_local(forward(relay, endpoints, route.to, queue));
            self.open.insert(endpoints, flow);
        }
        // Drop the datagram if the queue is full.
        let _ = self.open[&endpoints].try_send(payload);
    }
}

async fn forward(
    relay: Rc<Relay>,
    (from, to): AddressPair,
    upstream: SocketAddr,
    mut queue: mpsc::Receiver<Vec<u8>>,
) -> Option<()> {
    let socket = tokio::net::UdpSocket::from_std(connected(upstream).ok()?).ok()?;
    let mut buffer = vec![0; MTU as usize];
    loop {
        tokio::select! {
            payload = tokio::time::timeout(IDLE_TIMEOUT, queue.recv()) => { socket.send(&payload.ok()??).await.ok()?; }
            length = socket.recv(&mut buffer) => relay.device.send_udp((to, from), &buffer[..length.ok()?]),
        }
    }
}
