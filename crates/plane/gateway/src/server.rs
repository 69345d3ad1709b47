//! The HTTP listener: limits connections, disconnects slow clients and drains on shutdown.

mod api_connection;
mod frontend;
pub(crate) mod http2;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::{Request, Response, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use prism_pki::VerifiedClient;
use prism_store::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::GatewayConfig;
use crate::app::{EntryPoint, GatewayShared, http_router};
use crate::connections::{self, ConnectionSlot, Connections};
use crate::leader_router::{GatewayDeps, LeaderRouter, ServerStream};
use crate::tls::{self, TlsProvider};
use crate::write_timeout::{WriteTimeout, WriteTimeoutStream};

/// Largest head of a request, bytes.
const HEAD_MAX: usize = 32 << 10;
/// Silence after which the kernel asks whether a client is still there.
const PROBE_AFTER: Duration = Duration::from_secs(25);
/// Most headers.
const HEADERS_MAX: usize = 100;
/// Pause after `accept` failed for want of something, such as file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The API of a server.
#[derive(Clone, Debug)]
pub struct Gateway {
    router: Arc<LeaderRouter>,
    shutdown: CancellationToken,
}

impl Gateway {
    /// The API of a server that is reached at this address.
    pub fn new(
        address: SocketAddr,
        deps: GatewayDeps,
        config: GatewayConfig,
        shutdown: CancellationToken,
    ) -> Self {
        let scheme = if config.tls { "https" } else { "http" };
        let common = GatewayShared::new(config, format!("{scheme}://{address}"));
        let router = Arc::new(LeaderRouter::new(common, deps, shutdown.clone()));
        Self { router, shutdown }
    }

    /// Answers requests that another server hands on, until the stream ends. Who asks is checked for each of them, as everywhere.
    pub async fn answer(&self, stream: impl ServerStream + 'static) {
        let entry = EntryPoint {
            router: self.router.clone(),
            handed_on: true,
        };
        let service = TowerToHyperService::new(http_router(entry));
        let http = http(&self.router.common.config);
        let connection = http.serve_connection(TokioIo::new(stream), service);
        tokio::select! {
            ended = connection => if let Err(error) = ended {
                tracing::debug!(%error, "a connection from another server closed");
            },
            () = self.shutdown.cancelled() => {}
        }
    }
}

fn http(config: &GatewayConfig) -> hyper::server::conn::http1::Builder {
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(config.idle_timeout)
        .max_buf_size(HEAD_MAX)
        .max_headers(HEADERS_MAX)
        .keep_alive(true);
    http
}

/// Serves the API on `listener`, which is on loopback, until its end is asked for; then lets open requests end for a moment.
///
/// # Errors
/// When the listener is not on loopback (there it takes TLS: [`serve_tls`]), or its address cannot be read.
pub fn serve(listener: TcpListener, gateway: Gateway) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(async move {
        let address = listener.local_addr()?;
        if !address.ip().is_loopback() {
            return Err(refuse_open(address));
        }
        run(listener, gateway, None).await;
        Ok(())
    })
}

/// The same with TLS, on any address.
pub fn serve_tls(
    listener: TcpListener,
    gateway: Gateway,
    face: TlsProvider,
) -> BoxFuture<'static, ()> {
    Box::pin(run(listener, gateway, Some(face)))
}

async fn run(listener: TcpListener, gateway: Gateway, face: Option<TlsProvider>) {
    prism_spawn::task(gateway.router.clone().serve_agents());
    let webhooks = crate::webhooks::deliver(gateway.router.clone());
    prism_spawn::task(gateway.shutdown.clone().run_until_cancelled_owned(webhooks));
    accept(listener, gateway, face, None).await;
}

async fn accept(
    listener: TcpListener,
    gateway: Gateway,
    face: Option<TlsProvider>,
    http2: Option<Router>,
) {
    let (config, shutdown) = (&gateway.router.common.config, gateway.shutdown.clone());
    let drain = config.drain;
    // HTTP/2 clients multiplex their requests, so they need fewer file descriptors.
    let divisor = if http2.is_some() { 8 } else { 1 };
    let connections = Connections::new(config.connections_max / divisor);
    let service = http_router(EntryPoint {
        router: gateway.router.clone(),
        handed_on: false,
    });
    let service = crate::cors::allow(service, &config.cors_origins);
    let refresh = crate::vault_secrets::refresh_while_leading(gateway.router.clone());
    prism_spawn::task(shutdown.clone().run_until_cancelled_owned(refresh));
    let graceful = GracefulShutdown::new();
    loop {
        let (stream, peer) = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(e) => {
                    tracing::warn!(error = %e, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
        };
        let place = tokio::select! {
            () = shutdown.cancelled() => break,
            place = connections.enter() => place,
        };
        let guest = AcceptedClient {
            gateway: gateway.clone(),
            service: service.clone(),
            http2: http2.clone(),
            peer,
            place,
            patience: WriteTimeout::new(gateway.router.common.config.write_timeout),
        };
        prism_spawn::task(guest.received(tuned(stream), face.clone(), graceful.watcher()));
    }
    // A balancer takes another server at a refused connection; one that waits in the backlog would be reset.
    drop(listener);
    if tokio::time::timeout(drain, graceful.shutdown())
        .await
        .is_err()
    {
        tracing::info!("aborted unfinished requests at shutdown");
    }
}

/// A connection that was accepted.
struct AcceptedClient {
    gateway: Gateway,
    service: Router,
    /// Served over HTTP/2 in place of `service`.
    http2: Option<Router>,
    peer: SocketAddr,
    place: Arc<ConnectionSlot>,
    patience: WriteTimeout,
}

impl AcceptedClient {
    /// Serves it until its end, after it has shaken hands if that is asked for.
    async fn received(self, stream: TcpStream, face: Option<TlsProvider>, watcher: Watcher) {
        let common = &self.gateway.router.common;
        let patience = self.patience.clone();
        let Some(face) = face else {
            let stream = WriteTimeoutStream::new(stream, patience);
            return self.served(TokioIo::new(stream), None, watcher).await;
        };
        let terms = (&common.metrics, patience);
        let shaken = tokio::select! {
            shaken = tls::shake(stream, self.peer, &face, terms) => shaken,
            () = self.place.given_away() => return common.metrics.refused("too_many"),
            () = self.gateway.shutdown.cancelled() => return,
        };
        if let Some(shaken) = shaken {
            let stream = TokioIo::new(shaken.stream);
            match self.http2.clone() {
                Some(routes) => {
                    self.serve_http2(routes, stream, shaken.client, watcher)
                        .await
                }
                None => self.served(stream, shaken.client, watcher).await,
            }
        }
    }

    async fn served<S>(self, stream: S, client: Option<Arc<VerifiedClient>>, watcher: Watcher)
    where
        S: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
    {
        let (service, taken) = (self.service.clone(), self.place.clone());
        let (peer, asked) = (self.peer, Arc::new(AtomicBool::new(false)));
        let (asks, patience) = (asked.clone(), self.patience.clone());
        let router = self.gateway.router.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            asks.store(true, Ordering::Relaxed);
            let (config, version) = (&router.common.config, request.version());
            let request = request.map(Body::new);
            let response = frontend::route(config, service.clone(), peer, client.clone(), request);
            answered(response, taken.clone(), patience.clone(), version)
        });
        let http = http(&self.gateway.router.common.config);
        let connection = async {
            // hyper-util cannot watch a connection with upgrades, but shutdown waits for the watcher's drop.
            let _watcher = watcher;
            let mut connection =
                std::pin::pin!(http.serve_connection(stream, service).with_upgrades());
            tokio::select! {
                ended = connection.as_mut() => return ended,
                () = self.gateway.shutdown.cancelled() => {}
            }
            connection.as_mut().graceful_shutdown();
            connection.await
        };
        let is_mute = async {
            tokio::time::sleep(self.gateway.router.common.config.header_timeout).await;
            !asked.load(Ordering::Relaxed)
        };
        tokio::select! {
            true = is_mute => self.gateway.router.common.metrics.turned_away(peer, "slow", &"timed out waiting for a request"),
            ended = connection => if let Err(why) = ended {
                self.gateway.router.common.metrics.cut(peer, &why, asked.load(Ordering::Relaxed));
            },
            () = self.place.given_away() => tracing::debug!("closed an idle connection to accept a new one"),
        }
    }
}

/// Where a request's connection comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer(SocketAddr);

impl Peer {
    /// As text, for logs and audit events.
    pub(crate) fn of<B>(request: &Request<B>) -> String {
        let peer = request.extensions().get::<Self>();
        peer.map_or_else(|| "unknown".to_owned(), |peer| peer.0.to_string())
    }
}

/// Answers a request; its connection is busy until the last byte of the answer.
async fn answered(
    response: BoxFuture<'static, Response<Body>>,
    place: Arc<ConnectionSlot>,
    patience: WriteTimeout,
    version: Version,
) -> Result<Response<Body>, std::convert::Infallible> {
    let busy = place.busy();
    let has_no_chunks = version == Version::HTTP_10;
    let answer = response.await;
    let is_stream = answer.body().size_hint().exact().is_none();
    patience.set(is_stream, is_stream && has_no_chunks);
    Ok(answer.map(|body| connections::holding(body, busy)))
}

fn tuned(stream: TcpStream) -> TcpStream {
    // Without it a small answer may wait for the acknowledgement of the one before; failing is harmless.
    if let Err(e) = stream.set_nodelay(true) {
        tracing::debug!(error = %e, "TCP_NODELAY");
    }
    // Finds a follower whose machine is gone, and keeps the place of a silent one in address translators.
    let probes = socket2::TcpKeepalive::new().with_time(PROBE_AFTER);
    if let Err(e) = socket2::SockRef::from(&stream).set_tcp_keepalive(&probes) {
        tracing::debug!(error = %e, "SO_KEEPALIVE");
    }
    stream
}

fn refuse_open(address: SocketAddr) -> io::Error {
    let port = address.port();
    io::Error::new(
        io::ErrorKind::InvalidInput,
        format!(
            "cannot serve the API on the non-loopback address {address} without TLS; nothing was started. Use 127.0.0.1:{port}, or enable TLS"
        ),
    )
}
