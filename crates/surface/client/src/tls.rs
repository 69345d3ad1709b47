//! Opens plain and TLS connections. Over TLS, nothing is sent until the server's identity is
//! verified.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use prism_pki::{
    Anchor, NotTrusted, Pin as KeyPin, WrongKey, certificates_in, connect_api, key_in,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tower_service::Service;

/// How a server that speaks TLS proves who it is, and what is shown to it.
#[derive(Clone, Default)]
pub struct TlsOptions {
    /// SHA-256 of the key of the server or of an authority above it: 64 hexadecimal digits, or base64.
    pub pin: Option<String>,
    /// Authorities (PEM), one of which is to stand behind it.
    pub authorities: Option<Vec<u8>>,
    /// A certificate with those above it, and its key (PEM).
    pub certificate: Option<(Vec<u8>, Vec<u8>)>,
    /// Where the pin of now is read when the server does not match: a client may outlive a change of the root.
    pub pin_now: Option<Arc<dyn Fn() -> Option<String> + Send + Sync>>,
    /// Whether a token may go by plain HTTP to another machine, as to a proxy in a network that is trusted.
    pub allows_clear_text: bool,
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOptions")
            .field("pin", &self.pin)
            .finish_non_exhaustive()
    }
}

/// Reads a pin.
///
/// # Errors
/// What it should look like.
pub fn pin(text: &str) -> Result<[u8; 32], String> {
    KeyPin::parse(text).map(|pin| pin.0)
}

impl TlsOptions {
    /// What rustls is told.
    #[doc(hidden)]
    pub fn config(&self) -> Result<ClientConfig, String> {
        let anchor = match (&self.pin, &self.authorities) {
            (Some(text), _) => Anchor::Pin(KeyPin(pin(text)?)),
            (None, Some(pem)) => {
                Anchor::Authorities(certificates_in(pem).map_err(|e| e.to_string())?)
            }
            (None, None) => {
                return Err(
                    "to verify the server, specify its pin (--pin) or its certificate authority (--ca)"
                        .to_owned(),
                );
            }
        };
        let client = match &self.certificate {
            Some((certificate, key)) => Some((
                certificates_in(certificate).map_err(|e| e.to_string())?,
                key_in(key).map_err(|e| e.to_string())?,
            )),
            None => None,
        };
        connect_api(anchor, client).map_err(|e| e.to_string())
    }
}

/// Makes connections.
#[derive(Clone)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    tls: Option<Arc<(ClientConfig, TlsOptions)>>,
    /// Whether plain ones are to loopback only.
    stays_here: bool,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

impl Connector {
    pub(crate) fn new(
        mut tcp: HttpConnector,
        tls: Option<Arc<(ClientConfig, TlsOptions)>>,
        stays_here: bool,
    ) -> Self {
        tcp.enforce_http(false);
        Self {
            tcp,
            tls,
            stays_here,
        }
    }
}

/// A token was to go to another machine without TLS.
#[derive(Debug, thiserror::Error)]
#[error(
    "tokens are not sent in clear text to non-loopback addresses, so use https://. For a proxy on a trusted network, set PRISM_CLEAR_TEXT=1"
)]
pub(crate) struct ClearText;

/// Whether what is sent there stays on this machine.
pub(crate) fn is_here(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    ip.is_loopback() || ip.is_unspecified()
}

trait AsyncStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> AsyncStream for T {}

/// A connection, encrypted or not.
pub(crate) struct MaybeTls(TokioIo<Box<dyn AsyncStream>>);

type ConnectFuture = Pin<Box<dyn Future<Output = io::Result<MaybeTls>> + Send>>;

impl Service<Uri> for Connector {
    type Response = MaybeTls;
    type Error = io::Error;
    type Future = ConnectFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tcp.poll_ready(context).map_err(io::Error::other)
    }

    fn call(&mut self, uri: Uri) -> ConnectFuture {
        let Self {
            tcp,
            tls,
            stays_here,
        } = self.clone();
        Box::pin(async move {
            let Some((config, security)) = tls.as_deref() else {
                return connect_plain(tcp, uri, stays_here).await;
            };
            let mut config = config.clone();
            for _ in 0..TRIES {
                let error = match connect(tcp.clone(), uri.clone(), config.clone()).await {
                    Ok(wire) => return Ok(wire),
                    Err(error) => error,
                };
                // A server that has just woken, or whose clock was set, has a new certificate within a second.
                if let Some(NotTrusted::Expired | NotTrusted::NotYet) = prism_pki::verdict(&error) {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                let pin = security
                    .pin_now
                    .as_ref()
                    .filter(|_| error.kind() == io::ErrorKind::InvalidData)
                    .and_then(|read| read());
                if pin.is_none() || pin == security.pin {
                    return Err(error);
                }
                config = TlsOptions {
                    pin,
                    ..security.clone()
                }
                .config()
                .map_err(io::Error::other)?;
                break;
            }
            connect(tcp, uri, config).await
        })
    }
}

/// How often a certificate that is not good now is looked at again, and how soon.
const TRIES: usize = 4;
const PAUSE: std::time::Duration = std::time::Duration::from_millis(400);

async fn connect_plain(mut tcp: HttpConnector, uri: Uri, stays_here: bool) -> io::Result<MaybeTls> {
    let stream = tcp.call(uri).await.map_err(io::Error::other)?.into_inner();
    // Only now is it known where a name leads.
    if stays_here && !is_here(stream.peer_addr()?.ip()) {
        return Err(io::Error::other(ClearText));
    }
    Ok(MaybeTls(TokioIo::new(Box::new(stream))))
}

async fn connect(mut tcp: HttpConnector, uri: Uri, config: ClientConfig) -> io::Result<MaybeTls> {
    let host = uri
        .host()
        .unwrap_or_default()
        .trim_matches(['[', ']'])
        .to_owned();
    let stream = tcp.call(uri).await.map_err(io::Error::other)?.into_inner();
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    let shaken = TlsConnector::from(Arc::new(config)).connect(name, stream);
    let shaken = tokio::time::timeout(crate::transport::CONNECT_MAX, shaken);
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out");
    let stream = shaken.await.map_err(late)??;
    Ok(MaybeTls(TokioIo::new(Box::new(stream))))
}

impl Connection for MaybeTls {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for MaybeTls {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl Write for MaybeTls {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, from)
    }
}

/// What an end of a TLS connection has said against the other.
pub(crate) enum TlsFailure {
    /// The server is not who is meant: what was found.
    NotTheServer(String),
    /// The server does not take what was shown to it.
    NotTheClient(String),
    /// There is no TLS where it is needed.
    ClearText,
}

/// The verdict among the causes of an error, if there is one.
pub(crate) fn verdict(error: &(dyn std::error::Error + 'static)) -> Option<TlsFailure> {
    let mut cause = Some(error);
    while let Some(e) = cause {
        let inner = e.downcast_ref::<io::Error>().and_then(|e| e.get_ref());
        if inner.is_some_and(|e| e.is::<ClearText>()) {
            return Some(TlsFailure::ClearText);
        }
        let found = inner.and_then(|e| e.downcast_ref::<rustls::Error>());
        match found.or_else(|| e.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(why)) => {
                return Some(TlsFailure::NotTheServer(certificate(why)));
            }
            Some(rustls::Error::AlertReceived(alert)) => {
                return Some(TlsFailure::NotTheClient(format!("{alert:?}")));
            }
            _ => {}
        }
        cause = e.source();
    }
    None
}

fn certificate(why: &rustls::CertificateError) -> String {
    match why {
        rustls::CertificateError::Other(why) => match why.0.downcast_ref::<WrongKey>() {
            Some(wrong) => {
                let hex = |pin: KeyPin| pin.0.iter().map(|b| format!("{b:02x}")).collect();
                let (got, want): (String, String) = (hex(wrong.got), hex(wrong.want));
                format!("its key does not match the pin (got {got}, want {want})")
            }
            None => why.to_string(),
        },
        other => other.to_string(),
    }
}
