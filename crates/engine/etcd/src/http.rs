//! Opens an HTTP/1.1 connection to one etcd member, with optional TLS.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::config::Tls;
use crate::error::OpenError;

pub(crate) type Connection = SendRequest<Full<Bytes>>;

/// A member's parsed client URL.
#[derive(Clone, Debug)]
pub struct Address {
    /// The URL as configured.
    pub(crate) url: String,
    secure: bool,
    host: String,
    port: u16,
}

impl Address {
    #[doc(hidden)]
    pub fn parse(url: &str) -> Result<Self, OpenError> {
        let invalid = |why: &str| OpenError::Config {
            what: "an etcd endpoint",
            why: format!("{url:?} {why}"),
        };
        let parsed: hyper::Uri = url.parse().map_err(|_| invalid("is not a URL"))?;
        let secure = match parsed.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(invalid("must start with http:// or https://")),
        };
        if !matches!(parsed.path(), "" | "/") {
            return Err(invalid("must not have a path"));
        }
        let host = parsed.host().ok_or_else(|| invalid("has no host"))?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            secure,
            host: host.to_owned(),
            port: parsed.port_u16().unwrap_or(2379),
        })
    }

    pub(crate) fn is_secure(&self) -> bool {
        self.secure
    }

    /// The value of the `Host` header.
    pub fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }
}

/// Loads the TLS client configuration from its files.
pub(crate) fn tls(tls: &Tls) -> Result<Arc<ClientConfig>, OpenError> {
    let failed = |path: &std::path::Path, why: String| OpenError::Tls {
        path: path.to_owned(),
        why,
    };
    let certificates = |path: &std::path::Path| {
        let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
        let found: Vec<CertificateDer<'static>> = read.map_err(|e| failed(path, e.to_string()))?;
        if found.is_empty() {
            return Err(failed(path, "the file contains no certificate".to_owned()));
        }
        Ok(found)
    };
    let mut roots = RootCertStore::empty();
    for root in certificates(&tls.ca)? {
        roots
            .add(root)
            .map_err(|e| failed(&tls.ca, e.to_string()))?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| failed(&tls.ca, e.to_string()))?
        .with_root_certificates(roots);
    let config = match &tls.client {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = certificates(certificate)?;
            let secret =
                PrivateKeyDer::from_pem_file(key).map_err(|e| failed(key, e.to_string()))?;
            config
                .with_client_auth_cert(chain, secret)
                .map_err(|e| failed(certificate, e.to_string()))?
        }
    };
    Ok(Arc::new(config))
}

/// Opens a connection. An error means that no request was sent.
pub(crate) async fn connect(
    address: &Address,
    tls: Option<&Arc<ClientConfig>>,
    timeout: Duration,
) -> Result<Connection, String> {
    let opening = async {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await;
        let stream = stream.map_err(|e| e.to_string())?;
        // Requests are written in one piece, so Nagle's algorithm would only add latency.
        stream.set_nodelay(true).map_err(|e| e.to_string())?;
        let Some(tls) = tls.filter(|_| address.secure) else {
            return http_handshake(TokioIo::new(stream)).await;
        };
        let name = ServerName::try_from(address.host.clone()).map_err(|e| e.to_string())?;
        let connector = TlsConnector::from(Arc::clone(tls));
        let stream = connector.connect(name, stream).await;
        http_handshake(TokioIo::new(stream.map_err(|e| e.to_string())?)).await
    };
    match tokio::time::timeout(timeout, opening).await {
        Ok(opened) => opened,
        Err(_) => Err(format!("no connection within {} ms", timeout.as_millis())),
    }
}

async fn http_handshake<I>(io: I) -> Result<Connection, String>
where
    I: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
{
    let (sender, connection) = handshake(io).await.map_err(|e| e.to_string())?;
    prism_spawn::task(async move {
        // The connection ends when its sender is dropped. The in-flight request reports any error.
        let _ = connection.await;
    });
    Ok(sender)
}
