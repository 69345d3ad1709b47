//! Command-line flags and subcommands of `prismd`. Help topics appear in the order of their first field.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use prism_types::Name;

use crate::etcd::StoreArgs;
use crate::help;
use crate::issuer::IssuerArgs;

pub(crate) static VERSION: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
    format!(
        "{} (commit {}, data format {})",
        env!("CARGO_PKG_VERSION"),
        env!("PRISM_COMMIT"),
        prism_types::DATA_FORMAT
    )
});

/// Run a Prism node: scheduler, state store, worker and HTTP API in one process
#[derive(Debug, Parser)]
#[command(
    name = "prismd",
    version = VERSION.as_str(),
    max_term_width = 100,
    after_help = help::EXAMPLES
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Option<DaemonCommand>,
    /// Read settings from this TOML file
    #[arg(long, global = true, env = "PRISM_CONFIG", value_name = "FILE")]
    #[arg(help_heading = help::NODE)]
    pub(crate) config: Option<PathBuf>,
    /// Node name: lowercase letters, digits and hyphens [default: the host name]
    #[arg(long, global = true, env = "PRISM_NAME")]
    #[arg(help_heading = help::NODE)]
    pub(crate) name: Option<Name>,
    /// Directory for this node's data [default: under the user's state directory, or /var/lib/prism for root]
    #[arg(long, global = true, env = "PRISM_DATA_DIR", value_name = "DIR")]
    #[arg(help_heading = help::NODE)]
    pub(crate) data_dir: Option<PathBuf>,
    /// Node labels, as comma-separated KEY=VALUE pairs
    #[arg(long, global = true, env = "PRISM_LABELS")]
    #[arg(help_heading = help::NODE)]
    pub(crate) labels: Option<String>,
    /// Create a cluster with this node as its first server. Joining a cluster or running as a worker overrides PRISM_BOOTSTRAP
    #[arg(long, env = "PRISM_BOOTSTRAP")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) bootstrap: bool,
    /// Set when only `PRISM_BOOTSTRAP` enables bootstrapping, so any other start mode overrides it.
    #[arg(skip)]
    pub(crate) bootstrap_is_default: bool,
    /// Create a cluster once N servers (1 to 7) can reach each other. List them in --join and give each the same --token-file
    #[arg(long, env = "PRISM_BOOTSTRAP_EXPECT", value_name = "N")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) bootstrap_expect: Option<u16>,
    /// Node role: `server`, or `worker` to only run work for a server [default: server]
    #[arg(long, global = true, env = "PRISM_ROLE")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) role: Option<String>,
    /// Join a cluster through the first of these comma-separated HOST:PORT addresses to respond. Use `mdns` to search the local network
    #[arg(long, global = true, env = "PRISM_JOIN", value_name = "SERVERS")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) join: Option<String>,
    /// File containing the join or bootstrap token; needed only until this node has joined
    #[arg(long, global = true, env = "PRISM_TOKEN_FILE", value_name = "FILE")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) token_file: Option<PathBuf>,
    /// Refuse to start if any server in --join is unreachable or belongs to another cluster
    #[arg(long, global = true, env = "PRISM_STRICT_JOIN")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) strict_join: bool,
    /// Upgrade although other nodes may run data format 1 or 2. They cannot connect until they are upgraded, and lose their work if that takes longer than the node lease
    #[arg(long, global = true, env = "PRISM_IGNORE_OUTDATED_NODES")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) ignore_outdated_nodes: bool,
    /// Listen for other nodes on this address with mutual TLS, such as 0.0.0.0:4200 [default: on a server, the address used last time, if any]
    #[arg(long, global = true, env = "PRISM_SERF", value_name = "ADDRESS")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) serf: Option<String>,
    /// Address that other nodes use to reach this server: HOST, IP or HOST:PORT [default: detected automatically]
    #[arg(long, global = true, env = "PRISM_ADVERTISE", value_name = "ADDRESS")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) advertise: Option<String>,
    /// Announce this server on the local network with multicast DNS. The cluster ID, server name and port are sent unencrypted
    #[arg(long, global = true, env = "PRISM_ANNOUNCE_MDNS")]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) announce_mdns: bool,
    /// Remove a server that has been offline this long, if that is safe for the quorum; a duration or `never` [default: 24h]
    #[arg(
        long,
        global = true,
        env = "PRISM_REMOVE_GONE_AFTER",
        value_name = "TIME"
    )]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) remove_gone_after: Option<String>,
    /// Remove a worker that has been offline this long; until then it can reconnect automatically. A duration or `never` [default: 180d]
    #[arg(
        long,
        global = true,
        env = "PRISM_FORGET_WORKERS_AFTER",
        value_name = "TIME"
    )]
    #[arg(help_heading = help::CLUSTER)]
    pub(crate) forget_workers_after: Option<String>,
    /// API listen address, such as 0.0.0.0:8008. Uses TLS if the address is not loopback or starts with https:// [default: 127.0.0.1:8008; `dev` picks a free port if that is in use]
    #[arg(long, global = true, env = "PRISM_API", value_name = "ADDRESS")]
    #[arg(help_heading = help::API)]
    pub(crate) api: Option<String>,
    /// API certificate (PEM), followed by any intermediate certificates [default: issued by the cluster's certificate authority]
    #[arg(long, global = true, env = "PRISM_TLS_CERT", value_name = "FILE")]
    #[arg(help_heading = help::API)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key (PEM) for --tls-cert
    #[arg(long, global = true, env = "PRISM_TLS_KEY", value_name = "FILE")]
    #[arg(help_heading = help::API)]
    pub(crate) tls_key: Option<PathBuf>,
    /// CA certificates (PEM) to send with --tls-cert, so that clients can pin one
    #[arg(long, global = true, env = "PRISM_TLS_CA", value_name = "FILE")]
    #[arg(help_heading = help::API)]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Allow browser requests from these comma-separated origins, such as http://localhost:3000
    #[arg(
        long,
        global = true,
        env = "PRISM_CORS_ORIGINS",
        value_name = "ORIGINS",
        value_delimiter = ',',
        alias = "cors-origin"
    )]
    #[arg(help_heading = help::API)]
    pub(crate) cors_origins: Option<Vec<String>>,
    /// Address of the dashboard behind a reverse proxy, such as `https://example.com/prism/`
    #[arg(long, global = true, env = "PRISM_PUBLIC_URL", value_name = "URL")]
    #[arg(help_heading = help::API)]
    pub(crate) public_url: Option<String>,
    #[command(flatten)]
    pub(crate) e2b: crate::e2b::E2bArgs,
    /// Accept work that uses these comma-separated rights: host-paths, unsandboxed, vm-networks
    #[arg(
        long,
        global = true,
        env = "PRISM_ALLOW",
        value_name = "RIGHTS",
        value_delimiter = ','
    )]
    #[arg(help_heading = help::TASKS)]
    pub(crate) allow: Option<Vec<String>>,
    /// Accept work that uses any right of --allow
    #[arg(long, global = true, env = "PRISM_ALLOW_PLAIN")]
    #[arg(help_heading = help::TASKS)]
    pub(crate) allow_plain: bool,
    /// Let administrators' `slurm` and `command` pools run programs on this server; implied by --allow-plain
    #[arg(long, global = true, env = "PRISM_ALLOW_POOL_PROGRAMS")]
    #[arg(help_heading = help::TASKS)]
    pub(crate) allow_pool_programs: bool,
    /// Start no new work while more than this fraction of memory is in use, from 0 to 1 [default: 0.8]
    #[arg(
        long,
        global = true,
        env = "PRISM_PRESSURE_THRESHOLD",
        value_name = "FRACTION"
    )]
    #[arg(help_heading = help::TASKS)]
    pub(crate) pressure_threshold: Option<f64>,
    /// How long to keep finished jobs, their output and unused snapshots; a duration or `forever`. Saved in the cluster state [default: 30d]
    #[arg(long, global = true, env = "PRISM_KEEP", value_name = "TIME")]
    #[arg(help_heading = help::TASKS)]
    pub(crate) keep: Option<String>,
    #[command(flatten)]
    pub(crate) offers: crate::offers::OfferArgs,
    #[command(flatten)]
    pub(crate) drivers: crate::drivers::DriverArgs,
    #[command(flatten)]
    pub(crate) guests: crate::guests::GuestArgs,
    #[command(flatten)]
    pub(crate) services: crate::services::ServiceArgs,
    /// Serve the gRPC node service on this address with mutual TLS, such as 0.0.0.0:50051. Clients need a certificate from `prismctl ca issue`
    #[arg(long, global = true, env = "PRISM_GRPC", value_name = "ADDRESS")]
    #[arg(help_heading = help::WORKLOADS)]
    pub(crate) grpc: Option<String>,
    #[command(flatten)]
    pub(crate) history: crate::history::HistoryArgs,
    /// Log level: error, warn, info, debug or trace; DEBUG=true selects debug [default: info]
    #[arg(long, global = true, env = "PRISM_LOG_LEVEL", value_name = "LEVEL")]
    #[arg(help_heading = help::LOGGING)]
    pub(crate) log_level: Option<String>,
    /// Log format: text or json [default: text]
    #[arg(long, global = true, env = "PRISM_LOG_FORMAT", value_name = "FORMAT")]
    #[arg(help_heading = help::LOGGING)]
    pub(crate) log_format: Option<String>,
    #[command(flatten)]
    pub(crate) telemetry: crate::telemetry::TelemetryArgs,
    #[command(flatten)]
    pub(crate) timeouts: crate::timeouts::TimeoutArgs,
    #[command(flatten)]
    pub(crate) score: crate::score::ScoreArgs,
    #[command(flatten)]
    pub(crate) borrowed: crate::borrowed::BorrowedArgs,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    #[command(flatten)]
    pub(crate) issuer: IssuerArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DaemonCommand {
    /// Start a single local node for trying Prism
    #[command(after_help = help::DEV_NOTES)]
    Dev,
    /// Recover a cluster that has lost most of its servers
    #[command(subcommand)]
    Server(ServerVerb),
    /// Stop the work and the service proxy left running by a stopped server or worker
    End {
        /// Also delete sandbox files, snapshots, images and output, including files that this user cannot delete directly
        #[arg(long)]
        remove_files: bool,
    },
    /// Start the work that a running node holds back until a leader has confirmed its data
    #[command(after_help = help::FORCE_START_NOTES)]
    ForceStart {
        /// Workloads to start, as NAME or NAMESPACE/NAME [default: all that wait]
        #[arg(value_name = "WORKLOAD")]
        workloads: Vec<String>,
        /// Confirm the start; without this flag, only list the work that waits
        #[arg(long)]
        yes: bool,
    },
    /// Delete this user's Prism data on this machine, or only the data in --data-dir
    Purge {
        /// Confirm the deletion; without this flag, only list the affected paths
        #[arg(long)]
        yes: bool,
    },
    /// Print the version, commit and data format of this program
    Version,
    /// Write the man pages for prismd and prismctl to a directory
    #[command(hide = true)]
    Manual {
        /// Existing directory to write to
        into: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum ServerVerb {
    /// Make the stopped server in --data-dir its cluster's only server, like `prismctl server recover`
    Recover {
        /// Confirm the recovery; without this flag, only show its effects
        #[arg(long)]
        yes: bool,
    },
}
