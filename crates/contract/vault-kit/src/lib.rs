//! A fake Vault PKI server on loopback HTTPS. It serves `POST /v1/MOUNT/sign/ROLE` and `GET
//! /v1/MOUNT/issuer/NAME/json`, and can simulate outages, issuer rotation and invalid responses.
//! It also serves KV secrets.

#![forbid(unsafe_code)]
#![expect(
    clippy::unwrap_used,
    reason = "a stand-in of a test that cannot go on stops there"
)]

mod http;
mod kv;
mod pki;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::http::HttpRequest;
use crate::pki::Ca;

/// Name of the PKI mount.
pub const MOUNT: &str = "prism";
/// Name of the signing role.
pub const ROLE: &str = "prism-member";

/// How the fake responds to signing requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SigningMode {
    /// Behaves like Vault.
    #[default]
    Well,
    /// Certifies a different key.
    WrongKey,
    /// Uses different names.
    Named(Vec<String>),
    /// Adds a DNS name.
    NamedBeside(String),
    /// Issues a CA certificate.
    Authority,
    /// Extends the requested lifetime by this many seconds.
    Longer(i64),
    /// Issues an expired certificate.
    Over,
    /// Issues a certificate that is not yet valid.
    NotYet,
    /// Omits client authentication from the key usage.
    NoClient,
    /// Signs with an unrelated CA and reports that CA as the issuer.
    WrongChain,
    /// Signs with an unrelated CA but reports the correct issuer.
    WrongSigner,
    /// Returns this status and these errors.
    Refuse(u16, Vec<String>),
    /// Returns a body of this many bytes.
    Giant(usize),
    /// Redirects to another path on the same server.
    SendOn,
    /// Responds after this delay.
    Slow(Duration),
    /// Returns this text with status 200.
    Says(String),
    /// Sends this text instead of an HTTP response.
    Raw(String),
}

/// Record of an issued certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssueRecord {
    /// URI subject alternative name.
    pub uri: String,
    /// Zero-based index of the issuer.
    pub by: usize,
}

struct State {
    manner: SigningMode,
    token: String,
    namespace: Option<String>,
    /// The role's maximum TTL in seconds.
    most: i64,
    /// Seconds by which certificates are backdated.
    earlier: i64,
    issuers: Vec<Ca>,
    /// Index of the default issuer.
    default: usize,
    signed: Vec<IssueRecord>,
    asked: Vec<String>,
    kv: kv::KvStore,
}

/// A fake Vault server.
pub struct StandIn {
    state: Arc<Mutex<State>>,
    tls: Arc<rustls::ServerConfig>,
    web: String,
    address: SocketAddr,
    running: Option<(Arc<AtomicBool>, JoinHandle<()>)>,
}

impl std::fmt::Debug for StandIn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StandIn")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StandIn {
    /// Starts a server that accepts this token.
    ///
    /// # Panics
    /// If binding to loopback fails.
    pub fn start(token: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (tls, web) = pki::web();
        let state = State {
            manner: SigningMode::Well,
            token: token.to_owned(),
            namespace: None,
            most: 24 * 3600,
            earlier: 30,
            issuers: vec![Ca::new("prism", true)],
            default: 0,
            signed: Vec::new(),
            asked: Vec::new(),
            kv: kv::KvStore::default(),
        };
        let mut made = Self {
            state: Arc::new(Mutex::new(state)),
            tls,
            web,
            address,
            running: None,
        };
        made.listen(listener);
        made
    }

    fn listen(&mut self, listener: TcpListener) {
        let stop = Arc::new(AtomicBool::new(false));
        let (state, tls, ends) = (self.state.clone(), self.tls.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming() {
                if ends.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(stream) = stream else { continue };
                let (state, tls) = (state.clone(), tls.clone());
                std::thread::spawn(move || serve(stream, &tls, &state));
            }
        });
        self.running = Some((stop, thread));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    /// Returns the server's URL.
    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Returns the CA of the server's TLS certificate, as PEM.
    pub fn web(&self) -> &str {
        &self.web
    }

    /// Sets the behaviour for later requests.
    pub fn behave(&self, manner: SigningMode) {
        self.state().manner = manner;
    }

    /// Sets the accepted token.
    pub fn take(&self, token: &str) {
        token.clone_into(&mut self.state().token);
    }

    /// Sets the mount's Vault namespace.
    pub fn within(&self, namespace: &str) {
        self.state().namespace = Some(namespace.to_owned());
    }

    /// Sets the role's maximum TTL and backdating, in seconds.
    pub fn lives(&self, most: i64, earlier: i64) {
        let mut state = self.state();
        (state.most, state.earlier) = (most, earlier);
    }

    /// Lists the certificates issued so far.
    pub fn signed(&self) -> Vec<IssueRecord> {
        self.state().signed.clone()
    }

    /// Lists the method and path of every request.
    pub fn asked(&self) -> Vec<String> {
        self.state().asked.clone()
    }

    /// SHA-256 of the public key of an issuer, in hex.
    pub fn pin(&self, issuer: usize) -> String {
        self.state().issuers[issuer].pin()
    }

    /// Creates a new root without making it the default, like `root/rotate`.
    pub fn rotate(&self) {
        let made = Ca::new("prism next", false);
        self.state().issuers.push(made);
    }

    /// Makes the newest root the default, like `root/replace`.
    pub fn replace(&self) {
        let mut state = self.state();
        state.default = state.issuers.len() - 1;
    }

    /// Stops listening.
    ///
    /// # Panics
    /// If the server thread panicked.
    pub fn away(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            stop.store(true, Ordering::Relaxed);
            // So that it looks.
            let _woken = TcpStream::connect(self.address);
            thread.join().unwrap();
        }
    }

    /// Resumes listening on the same address.
    ///
    /// # Panics
    /// If the address is in use.
    pub fn back(&mut self) {
        let listener = TcpListener::bind(self.address).unwrap();
        self.listen(listener);
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        self.away();
    }
}

fn serve(stream: TcpStream, tls: &Arc<rustls::ServerConfig>, state: &Mutex<State>) {
    let limit = Some(Duration::from_secs(20));
    let _best_effort = (
        stream.set_read_timeout(limit),
        stream.set_write_timeout(limit),
    );
    let Ok(connection) = ServerConnection::new(tls.clone()) else {
        return;
    };
    let mut stream = StreamOwned::new(connection, stream);
    let Some(asked) = http::receive(&mut stream) else {
        return;
    };
    let answer = answer(&asked, state);
    // Whoever asked may have gone.
    let _sent = http::send(&mut stream, &answer);
}

/// A response.
enum FakeResponse {
    Json(u16, Value),
    To(String),
    Raw(String),
}

fn no(status: u16, why: &str) -> FakeResponse {
    FakeResponse::Json(status, json!({"errors": [why]}))
}

fn answer(asked: &HttpRequest, state: &Mutex<State>) -> FakeResponse {
    let manner = {
        let mut state = locked(state);
        state.asked.push(format!("{} {}", asked.method, asked.path));
        if asked.header("x-vault-namespace") != state.namespace.as_deref() {
            return no(404, "no handler for route");
        }
        let open = asked.path.contains("/issuer/");
        if !open && asked.header("x-vault-token") != Some(&state.token) {
            return no(403, "permission denied");
        }
        if let Some(response) = state.kv.respond(&asked.path) {
            return response;
        }
        state.manner.clone()
    };
    let issuer = format!("/v1/{MOUNT}/issuer/");
    if let Some(name) = asked.path.strip_prefix(&issuer) {
        let state = locked(state);
        let at = match name.strip_suffix("/json") {
            Some("default") => Some(state.default),
            Some("next") => (state.issuers.len() > 1).then(|| state.issuers.len() - 1),
            _ => None,
        };
        return match at {
            Some(at) => FakeResponse::Json(
                200,
                json!({"data": {"certificate": state.issuers[at].pem()}}),
            ),
            None => no(500, "unable to find PKI issuer for reference: next"),
        };
    }
    if asked.method != "POST" || asked.path != format!("/v1/{MOUNT}/sign/{ROLE}") {
        return no(404, "no handler for route");
    }
    match manner {
        SigningMode::Refuse(status, errors) => {
            FakeResponse::Json(status, json!({"errors": errors}))
        }
        SigningMode::Giant(bytes) => FakeResponse::Json(200, json!({"data": "x".repeat(bytes)})),
        SigningMode::SendOn => FakeResponse::To("/v1/elsewhere".to_owned()),
        SigningMode::Says(text) => FakeResponse::Raw(format!(
            "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{text}",
            text.len()
        )),
        SigningMode::Raw(text) => FakeResponse::Raw(text),
        SigningMode::Slow(time) => {
            std::thread::sleep(time);
            sign(asked, state, &SigningMode::Well)
        }
        manner => sign(asked, state, &manner),
    }
}

fn sign(asked: &HttpRequest, state: &Mutex<State>, manner: &SigningMode) -> FakeResponse {
    let mut state = locked(state);
    let text = |key: &str| asked.body[key].as_str().unwrap_or_default().to_owned();
    let uri = text("uri_sans");
    if !uri.starts_with("spiffe://") || uri.contains(',') {
        return no(400, &format!("URI {uri} isn't allowed by this role"));
    }
    if !text("common_name").is_empty() || !text("alt_names").is_empty() {
        return no(400, "common name not allowed by this role");
    }
    let ttl = text("ttl");
    let Some(ttl) = ttl.strip_suffix('s').and_then(|t| t.parse::<i64>().ok()) else {
        return no(400, "the ttl is none");
    };
    let asked_for = pki::Leaf {
        uri: uri.clone(),
        seconds: ttl.min(state.most),
        earlier: state.earlier,
    };
    let by = state.default;
    let made = match pki::leaf(&text("csr"), &asked_for, &state.issuers[by], manner) {
        Ok(made) => made,
        Err(why) => return no(400, &why),
    };
    state.signed.push(IssueRecord { uri, by });
    FakeResponse::Json(
        200,
        json!({
            "lease_id": "",
            "renewable": false,
            "data": {
                "certificate": made.certificate,
                "issuing_ca": made.issuer,
                "ca_chain": [made.issuer],
                "serial_number": "01:02",
            },
            "warnings": null,
            "auth": null,
        }),
    )
}
