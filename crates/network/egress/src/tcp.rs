//! Relays TCP without a user-space stack by rewriting segments to reach a listener inside the
//! namespace. The SYN is held until the real server accepts, so `connect` fails as it would on the
//! host.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use etherparse::TcpHeader;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::spawn_local;

use crate::egress_proxy::ProxyHop;
use crate::namespace::{Addresses, is_resolver};
use crate::packet::AddressPair;
use crate::policy::Route;
use crate::relay::Relay;
use crate::upstream::dial;

/// Number of ports for translated connections, allocated round-robin. A closed connection keeps its
/// port until it is reused, so its last segments are still delivered.
const PORTS: u16 = 16_384;
pub(crate) const OPEN_MAX: usize = 2_048;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

enum State {
    Connecting,
    Accepting(oneshot::Sender<TcpStream>),
    Open,
    Closed,
}

struct Flow {
    endpoints: AddressPair,
    /// The sequence number of the SYN. A SYN with a different number starts a new connection.
    first: u32,
    state: State,
}

#[derive(Default)]
pub(crate) struct Flows {
    by_port: HashMap<u16, Flow>,
    ports: HashMap<AddressPair, u16>,
    last_port: u16,
    pub open: usize,
}

impl Flows {
    pub(crate) fn handle_segment(
        &mut self,
        relay: &Rc<Relay>,
        endpoints @ (from, to): AddressPair,
        header: TcpHeader,
        payload: &[u8],
    ) {
        let translated = Addresses::for_family(to.ip()).translated;
        let Some(listener) = relay
            .listeners
            .iter()
            .find(|at| at.is_ipv4() == to.is_ipv4())
            .copied()
        else {
            return;
        };
        if from == listener && to.ip() == translated {
            if let Some(Flow {
                endpoints: (client, server),
                ..
            }) = self.by_port.get(&to.port())
            {
                relay.device.send_tcp((*server, *client), header, payload);
            }
            return;
        }
        let known = self
            .ports
            .get(&endpoints)
            .and_then(|port| self.by_port.get_key_value(port));
        match known.filter(|(_, flow)| !header.syn || flow.first == header.sequence_number) {
            Some((
                _,
                Flow {
                    state: State::Connecting,
                    ..
                },
            )) => {}
            Some((port, _)) => {
                relay
                    .device
                    .send_tcp(((translated, *port).into(), listener), header, payload)
            }
            None if header.syn && self.open < OPEN_MAX => {
                let port = self.add(Flow {
                    endpoints,
                    first: header.sequence_number,
                    state: State::Connecting,
                });
                let relay = relay.clone();
                spawn_local(async move {
                    if connect(
                        &relay,
                        endpoints,
                        ((translated, port).into(), listener),
                        &header,
                    )
                    .await
                    .is_none()
                    {
                        relay.device.reset(endpoints, &header);
                    }
                    let mut flows = relay.tcp.borrow_mut();
                    flows.set_state(port, State::Closed);
                    flows.open -= 1;
                });
            }
            None if header.rst => {}
            None => relay.device.reset(endpoints, &header),
        }
    }

    fn add(&mut self, flow: Flow) -> u16 {
        loop {
            self.last_port = self.last_port % PORTS + 1;
            if self
                .by_port
                .get(&self.last_port)
                .is_none_or(|old| matches!(old.state, State::Closed))
            {
                break;
            }
        }
        let endpoints = flow.endpoints;
        if let Some(old) = self.by_port.insert(self.last_port, flow)
            && self.ports.get(&old.endpoints) == Some(&self.last_port)
        {
            self.ports.remove(&old.endpoints);
        }
        self.ports.insert(endpoints, self.last_port);
        self.open += 1;
        self.last_port
    }

    fn set_state(&mut self, port: u16, state: State) -> Option<State> {
        Some(std::mem::replace(
            &mut self.by_port.get_mut(&port)?.state,
            state,
        ))
    }

    /// Hands an accepted connection to its flow. Direct connections from the sandbox to the listener are dropped.
    pub(crate) fn accepted(&mut self, stream: TcpStream, from: SocketAddr) {
        let is_awaited = self
            .by_port
            .get(&from.port())
            .is_some_and(|flow| matches!(flow.state, State::Accepting(_)));
        if is_awaited
            && from.ip() == Addresses::for_family(from.ip()).translated
            && let Some(State::Accepting(sender)) = self.set_state(from.port(), State::Open)
        {
            // The handshake may have timed out.
            let _ = sender.send(stream);
        }
    }
}

/// Releases the held SYN to the listener, and returns the accepted connection.
async fn handshake(relay: &Relay, translated: AddressPair, syn: &TcpHeader) -> Option<TcpStream> {
    let (sender, accepted) = oneshot::channel();
    relay
        .tcp
        .borrow_mut()
        .set_state(translated.0.port(), State::Accepting(sender));
    relay.device.send_tcp(translated, syn.clone(), &[]);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted)
        .await
        .ok()?
        .ok()
}

/// Handles a connection until it closes. Returns `None` if it could not be established or was revoked.
async fn connect(
    relay: &Rc<Relay>,
    endpoints: AddressPair,
    translated: AddressPair,
    syn: &TcpHeader,
) -> Option<()> {
    if is_resolver(endpoints.1) {
        crate::dns::serve_tcp(relay, handshake(relay, translated, syn).await?).await;
        return Some(());
    }
    relay.guarded_hosts.locate(&relay.policy, endpoints.1).await;
    let route = relay.policy.route_tcp(endpoints.1)?;
    tokio::select! {
        biased;
        () = relay.policy.revoked(endpoints.1, &route) => {
            // The run's next segment is then answered with a reset.
            relay.tcp.borrow_mut().ports.remove(&endpoints);
            None
        }
        served = serve(relay, &route, translated, syn) => served,
    }
}

async fn serve(
    relay: &Rc<Relay>,
    route: &Route,
    translated: AddressPair,
    syn: &TcpHeader,
) -> Option<()> {
    let Some(server) = dial(relay, route).await else {
        if route.apis.is_empty() {
            return None;
        }
        let client = handshake(relay, translated, syn).await?;
        // On error, the client sees the connection close.
        let _ = Box::pin(crate::model_outage::serve(relay, route, client)).await;
        return Some(());
    };
    let client = handshake(relay, translated, syn).await?;
    set_socket_options([&client, &server]);
    if route
        .proxy
        .as_ref()
        .is_some_and(ProxyHop::forwards_requests)
    {
        // On error, both peers see the connection close.
        let _ =
            crate::http::proxy_connection(relay, (route, None), Box::new(client), Box::new(server))
                .await;
    } else if relay.policy.is_unrestricted(route)
        && !relay.policy.models.has_tls_name_on(route.to.port())
    {
        forward(client, server).await;
    } else {
        // On error, both peers see the connection close.
        let _ = crate::inspect::inspect_and_forward(relay, route, client, server).await;
    }
    Some(())
}

/// Enables `TCP_NODELAY` and keepalive, because the sandbox's own socket options apply only as far as the relay.
pub(crate) fn set_socket_options<const N: usize>(streams: [&TcpStream; N]) {
    use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
    for stream in streams {
        // The connection may already be closed.
        let _ = (
            stream.set_nodelay(true),
            set_socket_keepalive(stream, true),
            set_tcp_keepidle(stream, Duration::from_secs(60)),
        );
    }
}

/// Copies data in both directions. An error resets both connections, so that a truncated stream
/// does not look complete.
pub(crate) async fn forward(mut one: TcpStream, mut other: TcpStream) {
    if tokio::io::copy_bidirectional_with_sizes(&mut one, &mut other, 32 << 10, 32 << 10)
        .await
        .is_err()
    {
        // The connection may already be closed.
        let _ = (one.set_zero_linger(), other.set_zero_linger());
    }
}
