//! TLS interception for credentials, request rules and model APIs. Each job or sandbox has its own
//! certificate authority, which nothing else trusts.

use std::cell::RefCell;
use std::collections::HashMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::settings::{KEY, ROOTS};

/// A wildcard can match any number of hosts.
const ACCEPTORS_MAX: usize = 64;

pub(crate) type BoxedResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Kept by host, which saves a key and a signature for each connection and lets clients resume.
    acceptors: RefCell<HashMap<String, TlsAcceptor>>,
    /// Connects to upstream servers.
    pub connector: TlsConnector,
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "Prism relay");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Generates a CA key and its self-signed certificate, both as PEM.
pub(crate) fn generate() -> Result<(String, String), rcgen::Error> {
    let key = KeyPair::generate()?;
    Ok((key.serialize_pem(), ca_params().self_signed(&key)?.pem()))
}

impl Authority {
    pub(crate) fn read(dir: &Path) -> BoxedResult<Self> {
        let roots: Vec<_> = CertificateDer::pem_file_iter(dir.join(ROOTS))?
            .map_while(Result::ok)
            .collect();
        let client = prism_http::TlsSettings::default().trusting(Some(&roots))?;
        let key = KeyPair::from_pem(&std::fs::read_to_string(dir.join(KEY))?)?;
        Ok(Self {
            issuer: Issuer::new(ca_params(), key),
            acceptors: RefCell::default(),
            connector: Arc::new(client).into(),
        })
    }

    /// Returns a TLS acceptor with a certificate issued for `host`.
    pub(crate) fn acceptor(&self, host: &str) -> BoxedResult<TlsAcceptor> {
        let mut acceptors = self.acceptors.borrow_mut();
        if let Some(known) = acceptors.get(host) {
            return Ok(known.clone());
        }
        if acceptors.len() >= ACCEPTORS_MAX {
            acceptors.clear();
        }
        let acceptor = self.new_acceptor(host)?;
        acceptors.insert(host.to_owned(), acceptor.clone());
        Ok(acceptor)
    }

    fn new_acceptor(&self, host: &str) -> BoxedResult<TlsAcceptor> {
        let (mut params, key) = (
            CertificateParams::new([host.to_owned()])?,
            KeyPair::generate()?,
        );
        // Python 3.13 and later require this extension.
        params.use_authority_key_identifier_extension = true;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let chain = vec![params.signed_by(&key, &self.issuer)?.der().clone()];
        let mut server = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(server).into())
    }
}
