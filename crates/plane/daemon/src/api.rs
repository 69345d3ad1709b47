//! Sets up API TLS from the cluster CA or from files that reload on change, and gives the gateway access to
//! the CA.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use prism_cluster::{ClusterListener, ListenerDeps};
use prism_control::LeaderWatch;
use prism_gateway::{Authority, TlsProvider};
use prism_pki::{NotTrusted, Pin, TrustStore, accept_api_files, certificates_in, pins_in};
use prism_store::BoxFuture;
use prism_types::{Reason, Rejection, TokenId};
use rustls::ServerConfig;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::NodeConfig;
use crate::error::NodeError;
use crate::members::StartingServer;
use crate::store_backend::StoreBackend;

/// How often files are looked at.
const LOOK: Duration = Duration::from_secs(2);
/// Most addresses of this machine that are in its certificate.
const LOCAL_MAX: usize = 64;
/// A larger file is none of these.
const FILE_MAX: u64 = 1 << 20;

/// A certificate for the API that somebody else has signed (PEM).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// It, and those above it that clients do not know.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// Authorities above it, shown along, so that clients may pin one of them.
    pub authorities: Option<PathBuf>,
}

/// The gateway's way to the authority. It is given out before there is one: what needs it is made first.
#[derive(Debug)]
pub(crate) struct AuthorityHandle {
    listener: OnceLock<Arc<ClusterListener>>,
    data: PathBuf,
}

impl AuthorityHandle {
    pub(crate) fn new(data: &Path) -> Arc<Self> {
        Arc::new(Self {
            listener: OnceLock::new(),
            data: data.to_owned(),
        })
    }

    pub(crate) fn open(&self, listener: Arc<ClusterListener>) {
        // Opened once, at the start.
        let _twice = self.listener.set(listener);
    }

    /// What is sealed among servers is sealed with the first, and may be with any of the others while the root is changed.
    pub(crate) fn sealing_secrets(&self) -> Option<Vec<[u8; 32]>> {
        self.listener
            .get()
            .map(|listener| listener.sealing_secrets())
    }

    fn listener(&self) -> Result<&Arc<ClusterListener>, Rejection> {
        self.listener.get().ok_or_else(|| {
            let why =
                "this server has no certificate authority; restart prismd with --serf or a non-loopback --api address";
            Rejection::new(Reason::Unsupported, why)
        })
    }
}

impl Authority for AuthorityHandle {
    fn roots(&self) -> Vec<Vec<u8>> {
        self.listener().map_or_else(|_| Vec::new(), |h| h.roots())
    }

    fn root(&self) -> Result<Vec<u8>, Rejection> {
        self.listener()?.root()
    }

    fn sign_client(
        &self,
        request: &[u8],
        id: TokenId,
        until: i64,
    ) -> Result<Vec<Vec<u8>>, Rejection> {
        self.listener()?.sign_client(request, id, until)
    }

    fn next_root(&self) -> BoxFuture<'_, Result<Vec<u8>, Rejection>> {
        Box::pin(async move {
            let listener = self.listener()?;
            if listener.issuer().is_some() {
                return listener.next_vault_root().await;
            }
            let made = listener.next_root(&self.data);
            made.map_err(|why| Rejection::new(Reason::Internal, why.to_string()))
        })
    }

    fn issuer(&self) -> Option<String> {
        self.listener().ok()?.issuer()
    }

    fn api_pin(&self) -> Option<Pin> {
        let listener = self.listener().ok()?;
        listener.issuer()?;
        listener.api_pin().ok()
    }

    fn may_finish(&self) -> Result<(), Rejection> {
        self.listener()
            .map_or(Ok(()), |listener| listener.may_finish())
    }

    fn refused(&self) -> BTreeMap<&'static str, u64> {
        let counts = self.listener().map(|listener| listener.counts());
        counts.map_or_else(|_| BTreeMap::new(), |counts| counts.refused)
    }
}

/// How the API is served.
pub(crate) struct ServedTls {
    pub(crate) face: Option<TlsProvider>,
    /// What those who use it from here pin.
    pub(crate) pin: Option<crate::credentials::PinSource>,
}

/// The addresses of this machine, as the kernel says. Those that come later are not in its certificate; pins do not ask for them.
fn local() -> Vec<String> {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let trie = read("/proc/net/fib_trie");
    let lines: Vec<&str> = trie.lines().collect();
    let four = lines
        .windows(2)
        .filter(|two| two[1].contains("/32 host LOCAL"));
    let four = four.filter_map(|two| two[0].split_once("|-- ").map(|(_, a)| a.trim().to_owned()));
    let all = read("/proc/net/if_inet6");
    let six = all.lines().filter_map(|line| {
        let bits = u128::from_str_radix(line.split_whitespace().next()?, 16).ok()?;
        let address = std::net::Ipv6Addr::from(bits);
        // One of a single link is no use without its name.
        (!address.is_unicast_link_local()).then(|| address.to_string())
    });
    let mut all: Vec<String> = four.chain(six).collect();
    all.truncate(LOCAL_MAX);
    all
}

/// The names and addresses at which a server is reached.
fn names(config: &NodeConfig, api: SocketAddr, advertised: Option<&str>) -> Vec<String> {
    let uname = rustix::system::uname();
    let host = uname.nodename().to_string_lossy().into_owned();
    let told = |text: &str| {
        let text = text.rsplit_once(':').map_or(text, |(host, _)| host);
        text.trim_matches(['[', ']']).to_owned()
    };
    let mut all = vec![
        "localhost".to_owned(),
        "127.0.0.1".to_owned(),
        "::1".to_owned(),
        host,
    ];
    all.extend(config.name.as_ref().map(ToString::to_string));
    all.extend(advertised.map(told));
    for address in std::iter::once(api).chain(config.grpc) {
        if address.ip().is_unspecified() {
            all.extend(local());
        } else {
            all.push(address.ip().to_string());
        }
    }
    let mut known = std::collections::BTreeSet::new();
    let fits = |name: &String| {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | ':');
        !name.is_empty() && name.len() < 254 && name.chars().all(plain)
    };
    all.retain(|name| fits(name) && known.insert(name.clone()));
    all
}

/// Makes ready what the API shows, as far as it is to be served with TLS. `listener`: of a server to which members come.
pub(crate) async fn serve(
    config: &NodeConfig,
    (api, seats, store): (SocketAddr, &LeaderWatch, &StoreBackend),
    (opening, listener, desk): (
        &mut StartingServer,
        Option<Arc<ClusterListener>>,
        &AuthorityHandle,
    ),
    (tasks, stop): (&mut Vec<JoinHandle<()>>, &CancellationToken),
) -> Result<ServedTls, NodeError> {
    let listener = match (listener, opening.me.take()) {
        (Some(listener), _) => Some(listener),
        // Nobody comes to it, but it signs for itself and for those who use it.
        (None, Some(me)) if config.serves_tls() => {
            let links = ListenerDeps {
                seats: seats.clone(),
                store: store.store(),
                address: String::new(),
                on_etcd: matches!(store, StoreBackend::Etcd(_)),
                raft: None,
                api: None,
            };
            let listener = ClusterListener::new(links, me).map_err(NodeError::Member)?;
            if let Some(vault) = &opening.vault {
                listener.issue_by(vault.clone());
            }
            let tend = listener.clone().tend(config.data_dir.clone(), stop.clone());
            tasks.push(prism_spawn::task(tend));
            Some(listener)
        }
        (None, _) => None,
    };
    if let Some(listener) = &listener {
        desk.open(listener.clone());
    }
    if !config.serves_tls() {
        return Ok(ServedTls {
            face: None,
            pin: None,
        });
    }
    if let Some(files) = &config.tls {
        let trust = listener.as_ref().map(|listener| listener.client_trust());
        let shown = CertReloader::open(files.clone(), trust).map_err(NodeError::TlsFiles)?;
        tasks.push(prism_spawn::task(shown.clone().tend(stop.clone())));
        let files = shown.clone();
        let pin =
            Box::new(move || Some(files.now.read().unwrap_or_else(PoisonError::into_inner).2));
        let face: TlsProvider = Arc::new(move || shown.now());
        return Ok(ServedTls {
            face: Some(face),
            pin: Some(pin),
        });
    }
    let listener = listener.ok_or_else(|| {
        let why = "this server has no certificate authority yet because the cluster has no leader; restart prismd";
        NodeError::Refused(Rejection::retryable(Reason::NotLeader, why))
    })?;
    let names = names(config, api, opening.advertised.as_deref());
    listener.open_api(names).map_err(NodeError::Member)?;
    listener.api_pin().map_err(NodeError::Refused)?;
    let own = listener.clone();
    let pin = Box::new(move || own.api_pin().ok());
    let first = listener.api_face().ok_or_else(|| {
        let why = "the API has no certificate";
        NodeError::Refused(Rejection::new(Reason::Internal, why))
    })?;
    let face: TlsProvider = Arc::new(move || listener.api_face().unwrap_or_else(|| first.clone()));
    Ok(ServedTls {
        face: Some(face),
        pin: Some(pin),
    })
}

/// Files that are shown, as they were when they were last good.
struct CertReloader {
    files: TlsFiles,
    trust: Option<Arc<TrustStore>>,
    now: RwLock<(Arc<ServerConfig>, Vec<FileStamp>, Pin)>,
    /// The certificate that is shown, DER.
    leaf: RwLock<Vec<u8>>,
}

/// What tells a file from itself before it was changed.
type FileStamp = (Option<SystemTime>, u64);

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", path.display()));
    let meta = std::fs::metadata(path).map_err(named)?;
    if meta.len() > FILE_MAX {
        return Err(named(io::Error::other("it is larger than 1 MiB")));
    }
    std::fs::read(path).map_err(named)
}

impl TlsFiles {
    fn stamps(&self) -> Vec<FileStamp> {
        let all = [
            Some(&self.certificate),
            Some(&self.key),
            self.authorities.as_ref(),
        ];
        let stamp = |path: &PathBuf| {
            let meta = std::fs::metadata(path).ok();
            let changed = meta.as_ref().and_then(|m| m.modified().ok());
            (changed, meta.map_or(0, |m| m.len()))
        };
        all.into_iter().flatten().map(stamp).collect()
    }

    /// What they make, and their certificate with its pin; in the place of `before`, if one is shown.
    fn load(
        &self,
        trust: Option<Arc<TrustStore>>,
        before: &[u8],
    ) -> io::Result<(Arc<ServerConfig>, Vec<u8>, Pin)> {
        let mut certificate = read(&self.certificate)?;
        let key = read(&self.key)?;
        if let Some(above) = &self.authorities {
            certificate.push(b'\n');
            certificate.extend(read(above)?);
        }
        let wrong = |why: prism_pki::IdentityError| {
            let path = self.certificate.display();
            io::Error::new(io::ErrorKind::InvalidData, format!("{path}: {why}"))
        };
        let chain = certificates_in(&certificate).map_err(wrong)?;
        let pin = pins_in(&chain).map_err(wrong)?.into_iter().next();
        let pin = pin.ok_or_else(|| io::Error::other("no certificate"))?;
        let leaf = chain.into_iter().next().unwrap_or_default();
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs();
        if let Some(why) = prism_pki::no_renewal(before, &leaf, now.cast_signed()) {
            return Err(io::Error::other(format!(
                "{}: {why}",
                self.certificate.display()
            )));
        }
        // Whoever listens counts them, and says in its log why.
        let refused: prism_pki::RejectionHook = Arc::new(|_: &NotTrusted| {});
        let trust = trust.map(|trust| (trust, refused));
        let config = accept_api_files(trust, &certificate, &key).map_err(wrong)?;
        Ok((Arc::new(config), leaf, pin))
    }
}

impl CertReloader {
    fn open(files: TlsFiles, trust: Option<Arc<TrustStore>>) -> io::Result<Arc<Self>> {
        let stamps = files.stamps();
        let (config, leaf, pin) = files.load(trust.clone(), &[])?;
        let now = RwLock::new((config, stamps, pin));
        Ok(Arc::new(Self {
            files,
            trust,
            now,
            leaf: RwLock::new(leaf),
        }))
    }

    fn now(&self) -> Arc<ServerConfig> {
        self.now
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .0
            .clone()
    }

    /// Reads the files again when they have changed, until it is told to stop. Those that are not good change nothing.
    async fn tend(self: Arc<Self>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(LOOK) => {}
            }
            let stamps = self.files.stamps();
            let same = self.now.read().unwrap_or_else(PoisonError::into_inner).1 == stamps;
            if same {
                continue;
            }
            let mut shown = self.leaf.write().unwrap_or_else(PoisonError::into_inner);
            match self.files.load(self.trust.clone(), &shown) {
                Ok((config, leaf, pin)) => {
                    *shown = leaf;
                    tracing::info!(%pin, "reloaded the API certificate");
                    *self.now.write().unwrap_or_else(PoisonError::into_inner) =
                        (config, stamps, pin);
                }
                Err(why) => {
                    tracing::error!(%why, "cannot use the new API certificate; still serving the previous one");
                    self.now.write().unwrap_or_else(PoisonError::into_inner).1 = stamps;
                }
            }
        }
    }
}
