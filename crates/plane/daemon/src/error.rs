//! Node startup errors, with their codes and suggested next steps.

use std::io;
use std::net::SocketAddr;

use prism_cluster::MemberError;
use prism_control::ControlError;
use prism_etcd::OpenError::{Config, Tls};
use prism_raft::OpenError;
use prism_runtime::RuntimeError;
use prism_types::{Fault, Reason, Rejection};
use prism_worker::WorkerError;

/// What to do with a server that was taken out.
pub const JOIN_ANEW: &str = "on a server of the cluster, run: prismctl server join-token --role server; then start this server with an empty data directory and --token-file FILE";

const AS_IT_SAYS: &str = "follow the instructions above, then restart prismd";

/// Why a node does not start.
#[derive(Debug)]
pub enum NodeError {
    /// The directory cannot be used.
    Directory(String, io::Error),
    /// The store does not open.
    Store(prism_raft::OpenError),
    /// The leader does not start.
    Control(ControlError),
    /// The worker does not start.
    Worker(prism_worker::WorkerError),
    /// The engine's files cannot be used.
    Files(RuntimeError),
    /// The API's address cannot be listened on.
    Listen(SocketAddr, io::Error),
    /// The gRPC address cannot be listened on.
    Grpc(SocketAddr, io::Error),
    /// The leader refused what a node needs.
    Refused(Rejection),
    /// The address for members cannot be listened on.
    Serf(SocketAddr, io::Error),
    /// What goes wrong between members.
    Member(MemberError),
    /// The directory is another node's.
    Foreign(String),
    /// It is to join others, and its directory has a cluster that was used.
    OwnCluster(String),
    /// Another process has the directory open.
    InUse(String, Option<u32>),
    /// It is no member, and has nothing to join with.
    NoToken,
    /// One of several servers does not know where to listen for the others.
    NoSerf(String),
    /// One of several servers has the first name, and is started with the second.
    Renamed(prism_types::Name, prism_types::Name),
    /// It is told of no server.
    NoServer,
    /// The servers have no leader now.
    NoLeader,
    /// A server's name leads nowhere.
    Unknown(String, io::Error),
    /// The directory is of one of several servers, and says no more who it is.
    NoIdentity(String),
    /// A directory that has lost its part of the cluster's state.
    StoreGone(String),
    /// It cannot be said where the others reach it.
    Advertise(String),
    /// A `--proxy-*` setting has no effect, because the node does not listen for other nodes.
    ProxyUnused(String),
    /// The etcd that is to keep the state cannot be used.
    Etcd(prism_etcd::OpenError),
    /// The directory was used with the other store.
    OtherStore(String),
    /// What lies in etcd is not the state of this directory's cluster.
    ForeignState(String),
    /// Nobody gives it the lead without which it cannot start.
    NoLead {
        /// Beneath which the state lies.
        prefix: String,
        /// Why.
        why: String,
    },
    /// The certificate for the API cannot be used.
    TlsFiles(io::Error),
    /// The cluster goes on without it.
    TakenOut(String),
    /// A newer version wrote the directory.
    Newer(String),
    /// How Vault is asked cannot be as it was told.
    Vault(prism_vault::VaultError),
    /// A server that it was told of is not there, and it is to be strict about that.
    Strict(String, String),
}

impl std::fmt::Display for NodeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Directory(path, e) => write!(
                f,
                "cannot use the data directory {path}: {e}; nothing was started; choose another with --data-dir"
            ),
            Self::Store(e) => write!(f, "{e}"),
            Self::Control(e) => {
                write!(f, "{e}")?;
                std::error::Error::source(e).map_or(Ok(()), |cause| write!(f, ": {cause}"))
            }
            Self::Worker(e) => write!(f, "{e}"),
            Self::Files(e) => write!(f, "{e}"),
            Self::Listen(address, e) => write!(
                f,
                "cannot listen on {address}: {e}; nothing was started; choose another address with --api"
            ),
            Self::Grpc(address, e) => write!(f, "cannot listen for gRPC on {address}: {e}; nothing was started"),
            Self::Refused(e) => write!(f, "{e}"),
            Self::Serf(address, e) => write!(
                f,
                "cannot listen for other nodes on {address}: {e}; nothing was started; choose another address with --serf"
            ),
            Self::Member(e) => write!(f, "{e}"),
            Self::Foreign(what) => write!(f, "{what}; nothing was started"),
            Self::OwnCluster(data) => write!(
                f,
                "cannot join another cluster: {data} already holds a cluster with work or tokens, created when this server first started; nothing was started; to abandon that cluster, run: prismd end --data-dir={data} && mv {data} {data}.old"
            ),
            Self::InUse(data, pid) => write!(
                f,
                "{data} is in use by {}; stop that process, or use another directory",
                pid.map_or("another process".to_owned(), |pid| format!("process {pid}"))
            ),
            Self::NoToken => f.write_str(
                "this node has not joined a cluster yet and has no token to join with; nothing was started",
            ),
            Self::NoSerf(data) => write!(f, "{data} belongs to a server in a multi-server cluster, which needs --serf; nothing was started"),
            Self::Renamed(was, now) => write!(f, "this server joined as {was} but was started as {now}; nothing was started"),
            Self::NoLeader => f.write_str("the cluster currently has no leader"),
            Self::NoServer => f.write_str("no server to join was specified or discovered"),
            Self::Unknown(server, e) => write!(f, "cannot resolve {server}: {e}"),
            Self::NoIdentity(data) => write!(
                f,
                "{data} belongs to a server in a multi-server cluster, but its identity.json is missing; nothing was started"
            ),
            Self::StoreGone(data) => write!(
                f,
                "{data} belongs to a cluster server, but its store is missing; resuming without its Raft votes and log could lose committed data; nothing was started"
            ),
            Self::Advertise(why) | Self::ProxyUnused(why) | Self::TakenOut(why) | Self::Newer(why) => f.write_str(why),
            Self::Etcd(e) => write!(f, "{e}"),
            Self::OtherStore(what) => write!(
                f,
                "{what}; nothing was started; to change stores, back up the cluster and restore it into a new one"
            ),
            Self::ForeignState(what) => write!(f, "{what}; nothing was started"),
            Self::NoLead { prefix, why } => write!(
                f,
                "this server must become the leader to start, but cannot acquire leadership under {prefix} in etcd ({why}); nothing was started"
            ),
            Self::TlsFiles(e) => write!(
                f,
                "cannot use the API certificate: {e}; nothing was started"
            ),
            Self::Vault(e) => write!(f, "{e}; nothing was started"),
            Self::Strict(server, why) => write!(
                f,
                "--strict-join requires {server} to be a reachable server of this cluster: {why}; nothing was started"
            ),
        }
    }
}

impl std::error::Error for NodeError {}

/// Appends the `--data-dir` flag to a piece of advice.
macro_rules! data_dir {
    ($advice:literal, $recovery:expr) => {
        match $recovery {
            true => concat!($advice, ": --data-dir DIR of a server"),
            false => concat!($advice, ": --data-dir DIR"),
        }
    };
}

impl NodeError {
    /// The code of the page about it.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Directory(_, e) if e.kind() == io::ErrorKind::InvalidData => Fault::DataDamaged,
            Self::Directory(..) | Self::Worker(WorkerError::Directory(..)) => Fault::DataDir,
            Self::Store(e) => match e {
                OpenError::Io { .. } => Fault::DataDir,
                OpenError::Corrupt { .. } => Fault::DataDamaged,
                OpenError::Newer { .. } | OpenError::WrongServer { .. } => Fault::DataForeign,
                OpenError::Locked { .. } => Fault::DataInUse,
                _ => return Reason::Internal.as_code(),
            },
            Self::Control(ControlError::Corrupt(_)) | Self::Worker(WorkerError::Damaged(_)) => {
                Fault::DataDamaged
            }
            Self::Control(ControlError::TakenOut(_)) | Self::TakenOut(_) => Fault::DataForeign,
            Self::Control(_) => Fault::DiskFailed,
            Self::Vault(prism_vault::VaultError::File { .. }) => Fault::File,
            Self::Vault(_) => Fault::Usage,
            Self::Listen(..) | Self::Grpc(..) | Self::Serf(..) => Fault::Listen,
            Self::Member(e) => return Self::member_code(e),
            Self::Foreign(_) | Self::OwnCluster(_) | Self::Newer(_) | Self::Renamed(..) => {
                Fault::DataForeign
            }
            Self::InUse(..) => Fault::DataInUse,
            Self::NoToken | Self::NoServer | Self::NoSerf(_) => Fault::Usage,

            Self::Unknown(..) | Self::NoLeader | Self::Strict(..) => Fault::Unreachable,
            Self::NoIdentity(_) | Self::StoreGone(_) => Fault::DataDamaged,
            Self::Advertise(_) | Self::ProxyUnused(_) => Fault::Usage,
            Self::Etcd(e) => match e {
                Config { .. } | Tls { .. } => Fault::Usage,
                prism_etcd::OpenError::Newer { .. } | prism_etcd::OpenError::Foreign { .. } => {
                    Fault::DataForeign
                }
                _ => Fault::Etcd,
            },
            Self::OtherStore(_) | Self::ForeignState(_) => Fault::DataForeign,
            Self::NoLead { .. } => Fault::Etcd,
            Self::TlsFiles(_) => Fault::File,
            Self::Worker(WorkerError::Runtime(e)) | Self::Files(e) => {
                return match e {
                    RuntimeError::Unsupported(_) => Reason::Unsupported.as_code(),
                    _ => Reason::Internal.as_code(),
                };
            }
            Self::Refused(e) => return e.reason.as_code(),
        }
        .as_code()
    }

    /// The command to run next.
    pub fn next(&self) -> &'static str {
        self.advice(false)
    }

    /// The command to run next after a failed recovery, which needs a server's data directory.
    pub fn next_for_recovery(&self) -> &'static str {
        self.advice(true)
    }

    fn advice(&self, recovery: bool) -> &'static str {
        match self {
            Self::Directory(..) | Self::Worker(WorkerError::Directory(..)) => {
                data_dir!("choose a directory that this user can write to", recovery)
            }
            Self::Newer(_)
            | Self::Store(OpenError::Newer { .. })
            | Self::Etcd(prism_etcd::OpenError::Newer { .. }) => {
                "start the version of prismd that wrote it, or a newer one"
            }
            Self::Store(OpenError::Io { .. }) => {
                "check that the disk is mounted, is writable by this user and has free space"
            }
            Self::Store(OpenError::Locked { .. }) | Self::InUse(..) => {
                data_dir!("run prismctl info, or use another directory", recovery)
            }
            Self::TakenOut(_) | Self::Control(ControlError::TakenOut(_)) => JOIN_ANEW,
            Self::Store(_) | Self::Control(_) | Self::Worker(WorkerError::Damaged(_)) => {
                data_dir!(
                    "restore the data directory, or start with an empty one",
                    recovery
                )
            }
            Self::Listen(_, e) => other_address(e),
            Self::Grpc(..) => "choose another address with --grpc",
            Self::Worker(WorkerError::Runtime(_)) | Self::Files(_) => "prismctl doctor",
            Self::Refused(_) => "restart the node",
            Self::Serf(_, e) if e.kind() == io::ErrorKind::AddrInUse => {
                "use a free port: --serf 0.0.0.0:0"
            }
            Self::Serf(..) | Self::NoSerf(_) => "set the cluster address: --serf 0.0.0.0:4200",
            Self::NoIdentity(_) => "restore identity.json from a copy",
            Self::StoreGone(_) => {
                "run `prismctl peer rm NAME` on another server, then rejoin with an empty data directory. If this is the only server, put the store back or restore a backup into a new directory"
            }
            Self::Etcd(prism_etcd::OpenError::Foreign { .. }) | Self::ForeignState(_) => {
                "use a data directory and prefix from the same cluster: --data-dir DIR --etcd-prefix /PREFIX/"
            }
            Self::Etcd(Config { .. } | Tls { .. }) => "check the --etcd-* flags: prismd --help",
            Self::Etcd(_) | Self::NoLead { .. } => {
                "check etcd with `etcdctl endpoint health`, then restart prismd"
            }
            Self::OtherStore(_) => {
                data_dir!("use the original --store, or another directory", recovery)
            }
            Self::TlsFiles(_) => "check that --tls-cert and --tls-key are matching PEM files",
            Self::Vault(_) => "check the --vault-* flags: prismd --help",
            Self::Member(MemberError::Refused(why)) if why.reason == Reason::Issuer => {
                "check Vault, the PKI role and this server's Vault token, then restart prismd"
            }
            Self::Strict(..) => "start that server first, or omit --strict-join",
            Self::Advertise(_) => "set an address that other nodes can reach: --advertise ADDRESS",
            Self::Member(MemberError::Kept(_)) | Self::Foreign(_) => {
                data_dir!("use another directory", recovery)
            }
            Self::Member(MemberError::Unreachable { .. })
            | Self::NoServer
            | Self::NoLeader
            | Self::Unknown(..) => {
                "check that a server is running with --serf, and pass that address: --join HOST:PORT"
            }
            Self::Member(MemberError::OtherProtocol { .. }) => {
                "set --join to the address on the `members` line of the server's startup banner"
            }
            Self::Renamed(..) => "omit --name; the node name need not match the host name",
            Self::Member(MemberError::Refused(why)) if why.reason == Reason::Conflict => AS_IT_SAYS,
            Self::OwnCluster(_) | Self::ProxyUnused(_) => AS_IT_SAYS,
            Self::Member(_) | Self::NoToken => {
                "on a server, run: prismctl server join-token; then start this node with --token-file FILE"
            }
        }
    }
}

/// What to do where the API cannot listen.
fn other_address(e: &io::Error) -> &'static str {
    match e.kind() {
        io::ErrorKind::AddrNotAvailable => {
            "set --api, or `api` in the configuration file, to an address of this machine (see `ip address`)"
        }
        _ => "use a free port: --api 127.0.0.1:0, or `api` in the configuration file",
    }
}
