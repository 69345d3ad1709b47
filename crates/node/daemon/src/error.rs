//! Node startup errors, with their codes and suggested next steps.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;

use prism_control::ControlError;
use prism_etcd::OpenError::{Config, Tls};
use prism_membership::MemberError;
use prism_raft::OpenError;
use prism_runtime::RuntimeError;
use prism_types::{Fault, Name, Reason, Rejection};
use prism_worker::WorkerError;

/// Advice for a server that was removed from its cluster.
pub const REJOIN_ADVICE: &str = "on a server of the cluster, run: prismctl server join-token --role server; then start this server with a new data directory and --token-file FILE. Keep the old directory, which holds its volumes";

const JOIN_TOKEN_ADVICE: &str =
    "on a server, run: prismctl server join-token; then start this node with --token-file FILE";
const FOLLOW_INSTRUCTIONS: &str = "follow the instructions above, then restart prismd";
const OUTDATED_NODES_ADVICE: &str = "start the earlier version again, upgrade every node to a release with data format 3 or 4, and remove nodes that will not return. Or stop all nodes, and start them on this version with --ignore-outdated-nodes";
const INCOMPATIBLE_LEADER_ADVICE: &str = "upgrade the servers first, and run their version here until then. If this node was joining as a server, remove it with: prismctl peer rm NAME";
/// Maximum number of nodes that an error names.
const LISTED_NODES_MAX: usize = 10;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(
        "cannot use the data directory {0}: {1}; nothing was started; choose another with --data-dir"
    )]
    Directory(String, io::Error),
    /// The store cannot be opened.
    #[error("{0}")]
    Store(prism_raft::OpenError),
    /// The leader failed to start.
    #[error("{}", with_cause(.0))]
    Control(ControlError),
    /// The worker failed to start.
    #[error("{0}")]
    Worker(prism_worker::WorkerError),
    /// The engine's files cannot be used.
    #[error("{0}")]
    Files(RuntimeError),
    /// The API's address cannot be listened on.
    #[error("cannot listen on {0}: {1}; nothing was started; choose another address with --api")]
    Listen(SocketAddr, io::Error),
    /// The gRPC address cannot be listened on.
    #[error("cannot listen for gRPC on {0}: {1}; nothing was started")]
    Grpc(SocketAddr, io::Error),
    /// The leader rejected a request needed for startup.
    #[error("{0}")]
    Rejected(Rejection),
    /// The cluster address cannot be listened on.
    #[error(
        "cannot listen for other nodes on {0}: {1}; nothing was started; choose another address with --serf"
    )]
    ClusterListen(SocketAddr, io::Error),
    /// Communication with another node failed.
    #[error("{0}")]
    Member(MemberError),
    /// The data directory belongs to another node.
    #[error("{0}; nothing was started")]
    ForeignDirectory(String),
    /// The server should join a cluster, but its directory holds one that has been used.
    #[error(
        "cannot join another cluster: {0} already holds a cluster with work or tokens, created when this server first started; nothing was started; to abandon that cluster, run: prismd end --data-dir={0} && mv {0} {0}.old"
    )]
    OwnCluster(String),
    /// Another process has the directory open.
    #[error("{} is in use by {}; stop that process, or use another directory", .0, lock_holder(.1))]
    InUse(String, Option<u32>),
    /// The node is not a member and has no join token.
    #[error(
        "this node has not joined a cluster yet and has no token to join with; nothing was started"
    )]
    NoToken,
    /// A server of a multi-server cluster has no cluster listen address.
    #[error(
        "{0} belongs to a server in a multi-server cluster, which needs --serf; nothing was started"
    )]
    NoClusterListen(String),
    /// A server of a multi-server cluster was started under a different name: `(old, new)`.
    #[error("this server joined as {0} but was started as {1}; nothing was started")]
    Renamed(Name, Name),
    /// No server to join was specified or discovered.
    #[error("no server to join was specified or discovered")]
    NoServer,
    /// The cluster currently has no leader.
    #[error("the cluster currently has no leader")]
    NoLeader,
    /// A server's host name cannot be resolved.
    #[error("cannot resolve {0}: {1}")]
    Unresolved(String, io::Error),
    /// The directory belongs to a multi-server cluster, but its identity file is missing.
    #[error(
        "{0} belongs to a server in a multi-server cluster, but its identity.json is missing; nothing was started"
    )]
    NoIdentity(String),
    /// The directory has lost its replica of the cluster state.
    #[error(
        "{0} belongs to a cluster server, but its store is missing; resuming without its Raft votes and log could lose committed data; nothing was started"
    )]
    StoreMissing(String),
    /// The advertised address cannot be determined.
    #[error("{0}")]
    Advertise(String),
    /// A `--proxy-*` setting has no effect, because the node does not listen for other nodes.
    #[error("{0}")]
    ProxyUnused(String),
    /// The etcd store cannot be used.
    #[error("{0}")]
    Etcd(prism_etcd::OpenError),
    /// The directory was used with a different store backend.
    #[error(
        "{0}; nothing was started; to change stores, back up the cluster and restore it into a new one"
    )]
    StoreMismatch(String),
    /// The state in etcd does not belong to this directory's cluster.
    #[error("{0}; nothing was started")]
    ForeignState(String),
    /// The server must become the leader to start, but cannot.
    #[error(
        "this server must become the leader to start, but cannot acquire leadership under {prefix} in etcd ({why}); nothing was started"
    )]
    CannotLead {
        /// The etcd key prefix of the cluster state.
        prefix: String,
        /// Why leadership could not be acquired.
        why: String,
    },
    /// The certificate for the API cannot be used.
    #[error("cannot use the API certificate: {0}; nothing was started")]
    TlsFiles(io::Error),
    /// This server was removed from the cluster.
    #[error("{0}")]
    Removed(String),
    /// A newer version wrote the directory.
    #[error("{0}")]
    NewerVersion(String),
    /// These members may run a release whose node protocol this version does not speak.
    #[error(
        "cannot upgrade this server, because this version does not work with nodes of data format 1 or 2, and these members may still run one: {}; nothing was started or changed",
        node_list(.0)
    )]
    OutdatedNodes(BTreeSet<Name>),
    /// The Vault configuration is unusable.
    #[error("{0}; nothing was started")]
    Vault(prism_vault::VaultError),
    /// A listed server failed the `--strict-join` check.
    #[error(
        "--strict-join requires {0} to be a reachable server of this cluster: {1}; nothing was started"
    )]
    StrictJoin(String, String),
}

fn with_cause(error: &ControlError) -> String {
    let cause = std::error::Error::source(error);
    cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

fn node_list(names: &BTreeSet<Name>) -> String {
    let listed = Vec::from_iter(names.iter().take(LISTED_NODES_MAX).map(Name::as_str)).join(", ");
    match names.len().saturating_sub(LISTED_NODES_MAX) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

fn lock_holder(pid: &Option<u32>) -> String {
    pid.map_or("another process".to_owned(), |pid| format!("process {pid}"))
}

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
    /// The error code, which identifies the error's documentation page.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Directory(_, e) if e.kind() == io::ErrorKind::InvalidData => Fault::DataDamaged,
            Self::Directory(..) | Self::Worker(WorkerError::Directory(..)) => Fault::DataDir,
            Self::Store(e) => match e {
                OpenError::Io { .. } => Fault::DataDir,
                OpenError::Corrupt { .. } | OpenError::Database { .. } => Fault::DataDamaged,
                OpenError::Newer { .. } | OpenError::WrongServer { .. } => Fault::DataForeign,
                OpenError::Locked { .. } => Fault::DataInUse,
                _ => return Reason::Internal.as_code(),
            },
            Self::Control(ControlError::Corrupt(_)) | Self::Worker(WorkerError::Damaged(_)) => {
                Fault::DataDamaged
            }
            Self::Control(ControlError::Removed(_)) | Self::Removed(_) => Fault::DataForeign,
            Self::Control(_) => Fault::DiskFailed,
            Self::Vault(prism_vault::VaultError::File { .. }) => Fault::File,
            Self::Vault(_) => Fault::Usage,
            Self::Listen(..) | Self::Grpc(..) | Self::ClusterListen(..) => Fault::Listen,
            Self::Member(e) => return Self::member_code(e),
            Self::ForeignDirectory(_)
            | Self::OwnCluster(_)
            | Self::NewerVersion(_)
            | Self::OutdatedNodes(_)
            | Self::Renamed(..) => Fault::DataForeign,
            Self::InUse(..) => Fault::DataInUse,
            Self::NoToken | Self::NoServer | Self::NoClusterListen(_) => Fault::Usage,

            Self::Unresolved(..) | Self::NoLeader | Self::StrictJoin(..) => Fault::Unreachable,
            Self::NoIdentity(_) | Self::StoreMissing(_) => Fault::DataDamaged,
            Self::Advertise(_) | Self::ProxyUnused(_) => Fault::Usage,
            Self::Etcd(e) => match e {
                Config { .. } | Tls { .. } => Fault::Usage,
                prism_etcd::OpenError::Newer { .. } | prism_etcd::OpenError::Foreign { .. } => {
                    Fault::DataForeign
                }
                prism_etcd::OpenError::Database(_) => Fault::DataDir,
                _ => Fault::Etcd,
            },
            Self::StoreMismatch(_) | Self::ForeignState(_) => Fault::DataForeign,
            Self::CannotLead { .. } => Fault::Etcd,
            Self::TlsFiles(_) => Fault::File,
            Self::Worker(WorkerError::Runtime(e)) | Self::Files(e) => {
                return match e {
                    RuntimeError::Unsupported(_) => Reason::Unsupported.as_code(),
                    _ => Reason::Internal.as_code(),
                };
            }
            Self::Rejected(e) => return e.reason.as_code(),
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
            Self::NewerVersion(_)
            | Self::Store(OpenError::Newer { .. })
            | Self::Etcd(prism_etcd::OpenError::Newer { .. }) => {
                "start the version of prismd that wrote it, or a newer one"
            }
            Self::Store(OpenError::Io { .. }) | Self::Etcd(prism_etcd::OpenError::Database(_)) => {
                "check that the disk is mounted, is writable by this user and has free space"
            }
            Self::Store(OpenError::Locked { .. }) | Self::InUse(..) => {
                data_dir!("run prismctl info, or use another directory", recovery)
            }
            Self::Removed(_) | Self::Control(ControlError::Removed(_)) => REJOIN_ADVICE,
            Self::Store(_) | Self::Control(_) | Self::Worker(WorkerError::Damaged(_)) => {
                data_dir!(
                    "restore the data directory, or start with an empty one",
                    recovery
                )
            }
            Self::Listen(_, e) => listen_advice(e),
            Self::Grpc(..) => "choose another address with --grpc",
            Self::Worker(WorkerError::Runtime(_)) | Self::Files(_) => "prismctl doctor",
            Self::Rejected(_) => "restart the node",
            Self::ClusterListen(_, e) if e.kind() == io::ErrorKind::AddrInUse => {
                "use a free port: --serf 0.0.0.0:0"
            }
            Self::ClusterListen(..) | Self::NoClusterListen(_) => {
                "set the cluster address: --serf 0.0.0.0:4200"
            }
            Self::NoIdentity(_) => "restore identity.json from a copy",
            Self::StoreMissing(_) => {
                "run `prismctl peer rm NAME` on another server, then rejoin with a new data directory, and keep the old one for its volumes. If this is the only server, put the store back or restore a backup into a new directory"
            }
            Self::Etcd(prism_etcd::OpenError::Foreign { .. }) | Self::ForeignState(_) => {
                "use a data directory and prefix from the same cluster: --data-dir DIR --etcd-prefix /PREFIX/"
            }
            Self::Etcd(Config { .. } | Tls { .. }) => "check the --etcd-* flags: prismd --help",
            Self::Etcd(_) | Self::CannotLead { .. } => {
                "check etcd with `etcdctl endpoint health`, then restart prismd"
            }
            Self::StoreMismatch(_) => {
                data_dir!("use the original --store, or another directory", recovery)
            }
            Self::TlsFiles(_) => "check that --tls-cert and --tls-key are matching PEM files",
            Self::Vault(_) => "check the --vault-* flags: prismd --help",
            Self::Member(MemberError::Rejected(why)) => rejection_advice(why.reason),
            Self::StrictJoin(..) => "start that server first, or omit --strict-join",
            Self::Advertise(_) => "set an address that other nodes can reach: --advertise ADDRESS",
            Self::Member(MemberError::Storage(_)) | Self::ForeignDirectory(_) => {
                data_dir!("use another directory", recovery)
            }
            Self::Member(MemberError::Unreachable { .. })
            | Self::NoServer
            | Self::NoLeader
            | Self::Unresolved(..) => {
                "check that a server is running with --serf, and pass that address: --join HOST:PORT"
            }
            Self::Member(MemberError::UnsupportedProtocol { .. }) => {
                "set --join to the address on the `members` line of the server's startup banner"
            }
            Self::OutdatedNodes(_) => OUTDATED_NODES_ADVICE,
            Self::Member(MemberError::IncompatibleLeader { .. }) => INCOMPATIBLE_LEADER_ADVICE,
            Self::Renamed(..) => "omit --name; the node name need not match the host name",
            Self::OwnCluster(_) | Self::ProxyUnused(_) => FOLLOW_INSTRUCTIONS,
            Self::Member(_) | Self::NoToken => JOIN_TOKEN_ADVICE,
        }
    }
}

fn rejection_advice(reason: Reason) -> &'static str {
    match reason {
        Reason::Issuer => {
            "check Vault, the PKI role and this server's Vault token, then restart prismd"
        }
        Reason::Conflict => FOLLOW_INSTRUCTIONS,
        _ => JOIN_TOKEN_ADVICE,
    }
}

/// Advice for when the API cannot bind its address.
fn listen_advice(e: &io::Error) -> &'static str {
    match e.kind() {
        io::ErrorKind::AddrNotAvailable => {
            "set --api, or `api` in the configuration file, to an address of this machine (see `ip address`)"
        }
        _ => "use a free port: --api 127.0.0.1:0, or `api` in the configuration file",
    }
}
