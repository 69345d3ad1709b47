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
use crate::namespace::{Addresses, RESOLVER};
use crate::packet::AddressPair;
use crate::policy::Route;
use crate::relay::Relay;

/// The ports of translated connections are taken in turn. One that is over keeps its own until then, for its last segments.
const PORTS: u16 = 16_384;
pub(crate) const OPEN_MAX: usize = 2_048;
const HANDSHAKE: Duration = Duration::from_secs(30);

enum State {
    Connecting,
    Accepting(oneshot::Sender<TcpStream>),
    Open,
    Over,
}

struct Flow {
    ends: AddressPair,
    /// The sequence number of its first segment; another one begins a new connection.
    first: u32,
    state: State,
}

#[derive(Default)]
pub(crate) struct Flows {
    by_port: HashMap<u16, Flow>,
    ports: HashMap<AddressPair, u16>,
    last: u16,
    pub open: usize,
}

impl Flows {
    pub(crate) fn take(
        &mut self,
        relay: &Rc<Relay>,
        ends @ (from, to): AddressPair,
        header: TcpHeader,
        payload: &[u8],
    ) {
        let translated = Addresses::like(to.ip()).translated;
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
                ends: (run, server),
                ..
            }) = self.by_port.get(&to.port())
            {
                relay.device.send_tcp((*server, *run), header, payload);
            }
            return;
        }
        let known = self
            .ports
            .get(&ends)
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
                    ends,
                    first: header.sequence_number,
                    state: State::Connecting,
                });
                let relay = relay.clone();
                spawn_local(async move {
                    if connect(&relay, ends, ((translated, port).into(), listener), &header)
                        .await
                        .is_none()
                    {
                        relay.device.reset(ends, &header);
                    }
                    let mut flows = relay.tcp.borrow_mut();
                    flows.set(port, State::Over);
                    flows.open -= 1;
                });
            }
            None if header.rst => {}
            None => relay.device.reset(ends, &header),
        }
    }

    fn add(&mut self, flow: Flow) -> u16 {
        loop {
            self.last = self.last % PORTS + 1;
            if self
                .by_port
                .get(&self.last)
                .is_none_or(|old| matches!(old.state, State::Over))
            {
                break;
            }
        }
        let ends = flow.ends;
        if let Some(old) = self.by_port.insert(self.last, flow)
            && self.ports.get(&old.ends) == Some(&self.last)
        {
            self.ports.remove(&old.ends);
        }
        self.ports.insert(ends, self.last);
        self.open += 1;
        self.last
    }

    fn set(&mut self, port: u16, state: State) -> Option<State> {
        Some(std::mem::replace(
            &mut self.by_port.get_mut(&port)?.state,
            state,
        ))
    }

    /// The listener has a connection. One that the run has made to it directly is dropped.
    pub(crate) fn accepted(&mut self, stream: TcpStream, from: SocketAddr) {
        let is_awaited = self
            .by_port
            .get(&from.port())
            .is_some_and(|flow| matches!(flow.state, State::Accepting(_)));
        if is_awaited
            && from.ip() == Addresses::like(from.ip()).translated
            && let Some(State::Accepting(waiting)) = self.set(from.port(), State::Open)
        {
            let _given_up = waiting.send(stream);
        }
    }
}

/// Releases the held SYN to the listener, and returns the accepted connection.
async fn handshake(relay: &Relay, translated: AddressPair, first: &TcpHeader) -> Option<TcpStream> {
    let (waiting, accepted) = oneshot::channel();
    relay
        .tcp
        .borrow_mut()
        .set(translated.0.port(), State::Accepting(waiting));
    relay.device.send_tcp(translated, first.clone(), &[]);
    tokio::time::timeout(HANDSHAKE, accepted).await.ok()?.ok()
}

async fn dial(relay: &Relay, route: &Route) -> Option<TcpStream> {
    if let Some(proxy) = &route.proxy {
        return proxy
            .connect()
            .await
            .map_err(|why| relay.policy.note_refused(why))
            .ok();
    }
    match TcpStream::connect(route.to).await {
        // Some servers take `localhost` for the other loopback alone.
        Err(_) if route.to.ip() == std::net::Ipv4Addr::LOCALHOST => {
            TcpStream::connect((std::net::Ipv6Addr::LOCALHOST, route.to.port()))
                .await
                .ok()
        }
        connected => connected.ok(),
    }
}

/// The life of a connection; `None` if it never came about.
async fn connect(
    relay: &Rc<Relay>,
    ends: AddressPair,
    translated: AddressPair,
    first: &TcpHeader,
) -> Option<()> {
    if ends.1 == SocketAddr::new(RESOLVER, 53) {
        crate::dns::serve_tcp(relay, handshake(relay, translated, first).await?).await;
        return Some(());
    }
    let route = relay.policy.route(ends.1)?;
    tokio::select! {
        biased;
        () = relay.policy.revoked(ends.1, &route) => {
            // The run's next segment is then answered with a reset.
            relay.tcp.borrow_mut().ports.remove(&ends);
            None
        }
        served = serve(relay, &route, translated, first) => served,
    }
}

async fn serve(
    relay: &Rc<Relay>,
    route: &Route,
    translated: AddressPair,
    first: &TcpHeader,
) -> Option<()> {
    let server = dial(relay, route).await?;
    let run = handshake(relay, translated, first).await?;
    prepare([&run, &server]);
    if route
        .proxy
        .as_ref()
        .is_some_and(ProxyHop::forwards_requests)
    {
        let _both_ends_see_it_closed = crate::http::carry(
            &relay.policy,
            (route, None),
            Box::new(run),
            Box::new(server),
        )
        .await;
    } else if route.is_open
        && route
            .names
            .iter()
            .all(|name| relay.policy.credentials(route, name).next().is_none())
    {
        carry(run, server).await;
    } else {
        let _both_ends_see_it_closed = crate::inspect::carry(relay, route, run, server).await;
    }
    Some(())
}

/// The run's own options end at the relay: so nothing is held back, and a dead peer is noticed.
pub(crate) fn prepare(streams: [&TcpStream; 2]) {
    use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
    for stream in streams {
        let _closed_already = (
            stream.set_nodelay(true),
            set_socket_keepalive(stream, true),
            set_tcp_keepidle(stream, Duration::from_secs(60)),
        );
    }
}

/// Copies both ways. What breaks off at one end does so at the other, and does not look complete.
pub(crate) async fn carry(mut one: TcpStream, mut other: TcpStream) {
    if tokio::io::copy_bidirectional_with_sizes(&mut one, &mut other, 32 << 10, 32 << 10)
        .await
        .is_err()
    {
        let _closed_already = (one.set_zero_linger(), other.set_zero_linger());
    }
}
