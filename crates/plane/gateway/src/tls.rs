//! Accepts TLS connections with a handshake timeout. Plain HTTP clients get a one-line hint, and
//! every rejection is counted.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use prism_pki::{VerifiedClient, handshake_kind};
use rustls::ServerConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::metrics::Metrics;
use crate::write_timeout::{WriteTimeout, WriteTimeoutStream};

/// How the API shows itself; asked for each connection, for certificates are renewed.
pub type TlsProvider = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// How long a handshake may take.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The type of a record that begins a handshake.
const RECORD: u8 = 22;
/// What is sent to whoever speaks HTTP without TLS.
pub const HINT: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nx-prism-tls-required: 1\r\nconnection: close\r\ncontent-length: 71\r\n\r\nthis port speaks TLS only; nothing was read: use https:// and its pin.\n";

/// A connection whose other end is known as far as it has shown itself.
pub(crate) struct TlsConnection {
    pub(crate) stream: TlsStream<WriteTimeoutStream>,
    /// The certificate of the client, if it has shown one.
    pub(crate) client: Option<Arc<VerifiedClient>>,
}

/// Shakes hands. Whoever is refused is counted and told of in the log; nothing is left to do then.
pub(crate) async fn shake(
    stream: TcpStream,
    from: SocketAddr,
    face: &TlsProvider,
    (metrics, patience): (&Metrics, WriteTimeout),
) -> Option<TlsConnection> {
    let shaken = tokio::time::timeout(HANDSHAKE, shaken(stream, face, patience));
    let why = match shaken.await {
        Ok(Ok(shaken)) => return Some(shaken),
        Ok(Err(why)) => why,
        Err(_) => TlsRejection::Tls(io::Error::new(
            io::ErrorKind::TimedOut,
            "the TLS handshake timed out",
        )),
    };
    let (kind, why) = match why {
        TlsRejection::Plain => (
            "plaintext",
            "the client sent HTTP without TLS, which is allowed only on loopback".to_owned(),
        ),
        TlsRejection::Strange => ("malformed", "the client sent no TLS handshake".to_owned()),
        TlsRejection::Tls(why) => (handshake_kind(&why), why.to_string()),
    };
    metrics.refused(kind);
    tracing::info!(%from, reason = kind, %why, "refused a connection to the API");
    None
}

/// Why somebody is turned away.
enum TlsRejection {
    /// It speaks HTTP as it is.
    Plain,
    /// It speaks something else.
    Strange,
    /// The handshake failed.
    Tls(io::Error),
}

impl From<io::Error> for TlsRejection {
    fn from(why: io::Error) -> Self {
        Self::Tls(why)
    }
}

async fn shaken(
    mut stream: TcpStream,
    face: &TlsProvider,
    patience: WriteTimeout,
) -> Result<TlsConnection, TlsRejection> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        _ if first[0] == RECORD => {}
        _ if first[0].is_ascii_uppercase() => {
            hint(&mut stream).await?;
            return Err(TlsRejection::Plain);
        }
        _ => return Err(TlsRejection::Strange),
    }
    let stream = WriteTimeoutStream::new(stream, patience);
    let stream = TlsAcceptor::from(face()).accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates();
    let client = shown
        .map(VerifiedClient::of)
        .transpose()
        .map_err(io::Error::other)?;
    Ok(TlsConnection {
        stream,
        client: client.map(Arc::new),
    })
}

/// Tells whoever speaks plain HTTP what to do. What it has sent is taken from the socket, or it would hear of a broken connection only.
async fn hint(stream: &mut TcpStream) -> io::Result<()> {
    let mut sent = [0; 4096];
    let _bytes = stream.read(&mut sent).await?;
    stream.write_all(HINT).await?;
    stream.shutdown().await
}
