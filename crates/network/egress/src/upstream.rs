//! Opens connections to the servers that a run may reach, and sends HTTP requests over them.

use std::cell::Cell;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use prism_meter::BoxedBody;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::authority::BoxedResult;
use crate::http::Stream;
use crate::policy::Route;
use crate::relay::Relay;

/// The same limit as on routes.
const RESPONSE_HEADERS_MAX: usize = 1_000;
const REDIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Drives a connection. Dropping it closes the connection, so the server notices when the client
/// disconnects.
pub(crate) type ConnectionTask = JoinSet<hyper::Result<()>>;

#[derive(Debug, thiserror::Error)]
enum UpstreamError {
    #[error("the server closed the connection, and did not accept a new one")]
    Unreachable,
    #[error("the relay was started without a certificate authority")]
    NoAuthority,
}

pub(crate) async fn dial(relay: &Relay, route: &Route) -> Option<TcpStream> {
    if let Some(proxy) = &route.proxy {
        return proxy
            .connect()
            .await
            .map_err(|why| relay.policy.record_denial(why))
            .ok();
    }
    if let Some(name) = &route.service {
        let services = &relay.model_services;
        return services.connect(&relay.inside, name, route).await;
    }
    match TcpStream::connect(route.to).await {
        // Some servers bind `localhost` to the IPv6 loopback only.
        Err(_) if route.to.ip() == Ipv4Addr::LOCALHOST => {
            TcpStream::connect((Ipv6Addr::LOCALHOST, route.to.port()))
                .await
                .ok()
        }
        connected => connected.ok(),
    }
}

/// Starts TLS, and verifies that the server is `host`.
pub(crate) async fn verify(
    relay: &Relay,
    route: &Route,
    host: &str,
    server: TcpStream,
) -> BoxedResult<Box<dyn Stream>> {
    let authority = relay.authority.as_ref().ok_or(UpstreamError::NoAuthority)?;
    let name = host.to_owned().try_into()?;
    let connected = authority.connector.connect(name, server).await;
    let mut server =
        connected.inspect_err(|e| relay.policy.record_denial(format!("{host} ({e})")))?;
    if let Some(max) = route.buffer_max() {
        server.get_mut().1.set_buffer_limit(Some(max));
    }
    Ok(Box::new(server))
}

/// The server side of one proxied HTTP connection.
pub(crate) struct Upstream<'a> {
    pub relay: &'a Relay,
    pub route: &'a Route,
    /// The server's name, if the connection uses TLS.
    pub verified_host: Option<&'a str>,
    sender: Mutex<SendRequest<BoxedBody>>,
    /// Drives the connection that replaced the first one.
    replacement: Cell<Option<ConnectionTask>>,
}

impl<'a> Upstream<'a> {
    pub(crate) async fn new(
        relay: &'a Relay,
        route: &'a Route,
        verified_host: Option<&'a str>,
        server: Box<dyn Stream>,
    ) -> hyper::Result<(Self, ConnectionTask)> {
        let (sender, task) = handshake(route, server).await?;
        let upstream = Self {
            relay,
            route,
            verified_host,
            sender: Mutex::new(sender),
            replacement: Cell::new(None),
        };
        Ok((upstream, task))
    }

    /// Sends a request at most once. Dials again if the server has closed the idle connection, as
    /// it may while a model call waits for its budget.
    pub(crate) async fn send(
        &self,
        mut request: Request<BoxedBody>,
    ) -> BoxedResult<Response<Incoming>> {
        let mut sender = self.sender.lock().await;
        if sender.ready().await.is_ok() {
            match sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                // hyper returns the request only if it has written none of it.
                Err(mut error) => match error.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(error.into_error().into()),
                },
            }
        }
        // Boxed, so that the rarely used TLS handshake does not enlarge every call's future.
        let server = timeout(REDIAL_TIMEOUT, Box::pin(self.redial())).await;
        let server = server.map_err(|_| UpstreamError::Unreachable)??;
        let (new, task) = handshake(self.route, server).await?;
        *sender = new;
        self.replacement.set(Some(task));
        Ok(sender.send_request(request).await?)
    }

    async fn redial(&self) -> BoxedResult<Box<dyn Stream>> {
        let server = dial(self.relay, self.route).await;
        let server = server.ok_or(UpstreamError::Unreachable)?;
        crate::tcp::set_socket_options([&server]);
        match self.verified_host {
            Some(host) => verify(self.relay, self.route, host, server).await,
            None => Ok(Box::new(server)),
        }
    }
}

async fn handshake(
    route: &Route,
    server: Box<dyn Stream>,
) -> hyper::Result<(SendRequest<BoxedBody>, ConnectionTask)> {
    let mut builder = Builder::new();
    builder
        .max_headers(RESPONSE_HEADERS_MAX)
        .preserve_header_case(true)
        .title_case_headers(true);
    if let Some(max) = route.buffer_max() {
        builder.max_buf_size(max);
    }
    let (sender, connection) = builder.handshake(TokioIo::new(server)).await?;
    let mut task = JoinSet::new();
    task.spawn_local(connection.with_upgrades());
    Ok((sender, task))
}
