//! One client connection: TLS, the choice of HTTP version, and its time limits.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::session::{CHECK_INTERVAL, ClientSession, SessionVerdict};
use super::{IngressState, MAX_HEAD_BYTES, STREAM_WINDOW_BYTES, exchange};
use crate::upstream::ClientAddresses;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_STREAMS: u32 = 128;
const SEND_BUFFER_BYTES: usize = 32 * 1024;

trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> ClientStream for T {}

struct AcceptedStream {
    stream: Box<dyn ClientStream>,
    http2: bool,
}

pub(super) async fn serve(
    state: &Arc<IngressState>,
    stream: TcpStream,
    peer: SocketAddr,
    tls: bool,
) -> io::Result<()> {
    let local = stream.local_addr()?;
    let accepted = timeout(HANDSHAKE_TIMEOUT, accept(state, stream, tls)).await??;
    let session = Arc::new(ClientSession::new(ClientAddresses { peer, local }, tls));
    let _closed = session.closed.clone().drop_guard();
    let serving = async {
        serve_requests(state.clone(), session.clone(), accepted)
            .await
            .map_err(io::Error::other)?;
        let upgrade = session.upgrade.lock().take();
        match upgrade {
            Some(upgrade) => upgrade.relay().await,
            None => Ok(()),
        }
    };
    tokio::select! {
        biased;
        () = until_revoked(state, &session) => Err(io::ErrorKind::PermissionDenied.into()),
        result = serving => result,
    }
}

/// Returns when a request that is still open, such as a WebSocket, would no longer be admitted.
async fn until_revoked(state: &IngressState, session: &ClientSession) {
    loop {
        sleep(CHECK_INTERVAL).await;
        for visit in session.open_visits() {
            if !visit.is_still_admitted(&state.upstreams).await {
                return;
            }
        }
    }
}

async fn accept(
    state: &IngressState,
    mut stream: TcpStream,
    tls: bool,
) -> io::Result<AcceptedStream> {
    if tls {
        let config = state.tls.clone().map_err(io::Error::other)?;
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2".as_slice());
        return Ok(AcceptedStream {
            stream: Box::new(stream),
            http2,
        });
    }
    // The method PRI is reserved for the HTTP/2 preface.
    let mut first = [0u8; 4];
    stream.read_exact(&mut first).await?;
    let (reader, writer) = stream.into_split();
    Ok(AcceptedStream {
        stream: Box::new(tokio::io::join(Cursor::new(first).chain(reader), writer)),
        http2: &first == b"PRI ",
    })
}

type ServingFuture = Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>;

fn serve_requests(
    state: Arc<IngressState>,
    session: Arc<ClientSession>,
    accepted: AcceptedStream,
) -> ServingFuture {
    let watched = session.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let (state, session) = (state.clone(), session.clone());
        async move { Ok::<_, Infallible>(exchange::respond(&state, &session, request).await) }
    });
    let io = TokioIo::new(accepted.stream);
    if accepted.http2 {
        let connection = http2::Builder::new(TokioExecutor::new())
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(4 * STREAM_WINDOW_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .serve_connection(io, service);
        supervise(connection, watched, |connection| {
            connection.graceful_shutdown()
        })
    } else {
        let connection = http1::Builder::new()
            // The session limits this time, for both HTTP versions.
            .header_read_timeout(None)
            .max_header_size(MAX_HEAD_BYTES)
            .max_buf_size(MAX_HEAD_BYTES)
            .title_case_headers(true)
            .serve_connection(io, service)
            .with_upgrades();
        supervise(connection, watched, |connection| {
            connection.graceful_shutdown()
        })
    }
}

/// Drives a connection until it ends or its session times out.
fn supervise<C>(
    connection: C,
    session: Arc<ClientSession>,
    shut_down: fn(Pin<&mut C>),
) -> ServingFuture
where
    C: Future<Output = hyper::Result<()>> + Send + 'static,
{
    Box::pin(async move {
        let mut connection = pin!(connection);
        loop {
            tokio::select! {
                biased;
                () = sleep(CHECK_INTERVAL) => {}
                result = connection.as_mut() => return result,
            }
            match session.check() {
                SessionVerdict::Keep => {}
                SessionVerdict::ShutDown => shut_down(connection.as_mut()),
                SessionVerdict::Close => return Ok(()),
            }
        }
    })
}
