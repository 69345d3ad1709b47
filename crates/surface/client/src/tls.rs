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
    Anchor, NotTrusted, Pin as KeyPin, WrongKey, connect_api, parse_pem_certificates, parse_pem_key,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tower_service::Service;

/// How to verify a TLS server, and which client certificate to present.
#[derive(Clone, Default)]
pub struct TlsOptions {
    /// SHA-256 of the public key of the server or of a CA in its chain, as 64 hex digits or base64.
    pub pin: Option<String>,
    /// Trusted CA certificates (PEM). The server's certificate must chain to one of them.
    pub authorities: Option<Vec<u8>>,
    /// Client certificate chain and private key (PEM).
    pub certificate: Option<(Vec<u8>, Vec<u8>)>,
    /// Reloads the pin after a mismatch, because a client may outlive a root rotation.
    pub reload_pin: Option<Arc<dyn Fn() -> Option<String> + Send + Sync>>,
    /// Whether to allow sending a token to a remote host over plain HTTP, such as to a proxy on a trusted network.
    pub allows_clear_text: bool,
}

impl fmt::Debug for TlsOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOptions")
            .field("pin", &self.pin)
            .finish_non_exhaustive()
    }
}

/// Parses a key pin.
///
/// # Errors
/// Returns a description of the expected format.
pub fn pin(text: &str) -> Result<[u8; 32], String> {
    KeyPin::parse(text).map(|pin| pin.0)
}

impl TlsOptions {
    /// Builds the rustls configuration.
    #[doc(hidden)]
    pub fn config(&self) -> Result<ClientConfig, String> {
        let anchor = match (&self.pin, &self.authorities) {
            (Some(text), _) => Anchor::Pin(KeyPin(pin(text)?)),
            (None, Some(pem)) => {
                Anchor::Authorities(parse_pem_certificates(pem).map_err(|e| e.to_string())?)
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
                parse_pem_certificates(certificate).map_err(|e| e.to_string())?,
                parse_pem_key(key).map_err(|e| e.to_string())?,
            )),
            None => None,
        };
        connect_api(anchor, client).map_err(|e| e.to_string())
    }
}

/// Opens plain or TLS connections for the pool.
#[derive(Clone)]
pub(crate) struct Connector {
    tcp: HttpConnector,
    tls: Option<Arc<(ClientConfig, TlsOptions)>>,
    /// Whether plain connections are restricted to loopback.
    loopback_only: bool,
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
        loopback_only: bool,
    ) -> Self {
        tcp.enforce_http(false);
        Self {
            tcp,
            tls,
            loopback_only,
        }
    }
}

/// The error for an attempt to send a token to a remote host without TLS.
#[derive(Debug, thiserror::Error)]
#[error(
    "tokens are not sent in clear text to non-loopback addresses, so use https://. For a proxy on a trusted network, set PRISM_CLEAR_TEXT=1"
)]
pub(crate) struct ClearText;

/// Whether traffic to `ip` stays on this machine.
pub(crate) fn is_local(ip: IpAddr) -> bool {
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
            loopback_only,
        } = self.clone();
        Box::pin(async move {
            let Some((config, options)) = tls.as_deref() else {
                return connect_plain(tcp, uri, loopback_only).await;
            };
            let mut config = config.clone();
            for _ in 0..CERT_RETRIES {
                let error = match connect(tcp.clone(), uri.clone(), config.clone()).await {
                    Ok(stream) => return Ok(stream),
                    Err(error) => error,
                };
                // After a suspend or a clock change, the server renews its certificate within a second.
                if let Some(NotTrusted::Expired | NotTrusted::NotYetValid) =
                    prism_pki::certificate_rejection(&error)
                {
                    tokio::time::sleep(CERT_RETRY_DELAY).await;
                    continue;
                }
                let pin = options
                    .reload_pin
                    .as_ref()
                    .filter(|_| error.kind() == io::ErrorKind::InvalidData)
                    .and_then(|read| read());
                if pin.is_none() || pin == options.pin {
                    return Err(error);
                }
                config = TlsOptions {
                    pin,
                    ..options.clone()
                }
                .config()
                .map_err(io::Error::other)?;
                break;
            }
            connect(tcp, uri, config).await
        })
    }
}

/// Number of retries if the server's certificate is expired or not yet valid.
const CERT_RETRIES: usize = 4;
const CERT_RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(400);

async fn connect_plain(
    mut tcp: HttpConnector,
    uri: Uri,
    loopback_only: bool,
) -> io::Result<MaybeTls> {
    let stream = tcp.call(uri).await.map_err(io::Error::other)?.into_inner();
    // A host name can only be checked after it has been resolved.
    if loopback_only && !is_local(stream.peer_addr()?.ip()) {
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
    let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
    let handshake = tokio::time::timeout(crate::transport::CONNECT_TIMEOUT, handshake);
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out");
    let stream = handshake.await.map_err(timed_out)??;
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

/// A connection failure caused by TLS verification or policy.
pub(crate) enum TlsFailure {
    /// The server's certificate failed verification, for the given reason.
    UntrustedServer(String),
    /// The server rejected the handshake with the given alert.
    ClientRejected(String),
    /// TLS is required but was not used.
    ClearText,
}

/// Finds a TLS failure in an error's source chain.
pub(crate) fn find_tls_failure(error: &(dyn std::error::Error + 'static)) -> Option<TlsFailure> {
    let mut cause = Some(error);
    while let Some(e) = cause {
        let inner = e.downcast_ref::<io::Error>().and_then(|e| e.get_ref());
        if inner.is_some_and(|e| e.is::<ClearText>()) {
            return Some(TlsFailure::ClearText);
        }
        let found = inner.and_then(|e| e.downcast_ref::<rustls::Error>());
        match found.or_else(|| e.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(why)) => {
                return Some(TlsFailure::UntrustedServer(certificate(why)));
            }
            Some(rustls::Error::AlertReceived(alert)) => {
                return Some(TlsFailure::ClientRejected(format!("{alert:?}")));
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
                let hex = |pin: KeyPin| hex::encode(pin.0);
                let (got, want): (String, String) = (hex(wrong.got), hex(wrong.want));
                format!("its key does not match the pin (got {got}, want {want})")
            }
            None => why.to_string(),
        },
        other => other.to_string(),
    }
}
