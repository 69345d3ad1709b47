//! The command line of the daemon.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use prism_types::Name;

use crate::etcd::StoreArgs;
use crate::issuer::IssuerArgs;

/// The Prism daemon: scheduler, store, worker and API of one machine, in one process.
#[derive(Debug, Parser)]
#[command(
    name = "prismd",
    version,
    max_term_width = 100,
    after_help = "\
Examples:
  prismd dev                             a node for trying things; Ctrl-C ends it
                                         and everything it runs
  prismd --bootstrap --name=first-node   a server that keeps its state and work
  prismd --bootstrap --serf=0.0.0.0:4200   one to which other machines may come
  prismd --bootstrap --api=0.0.0.0:8008    one whose API others use, over TLS
  prismd --role=worker --join=first-node:4200 --token-file=F
                                         run work for it; dials out, opens no port;
                                         F is made by `prismctl server join-token`
  prismd --bootstrap --store=etcd --etcd-endpoints=http://127.0.0.1:2379
                                         keep the cluster's state in an etcd that
                                         is there
  prismd --bootstrap --serf=0.0.0.0:4200 --issuer=vault \
    --vault-address=https://vault:8200 --vault-ca=F --vault-token-file=G
                                         let the PKI mount of a Vault sign for members
  prismd --bootstrap-expect=3 --join=a:4200,b:4200,c:4200 --token-file=F
                                         found a cluster with two others; the same F
                                         on each: `prismctl server bootstrap-token`

Every flag is also in the environment (PRISM_API, PRISM_DATA_DIR, ...) and a key
of the configuration file (api, data_dir, ...). A flag comes before the
environment, that before the file."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Option<Verb>,
    /// Start a cluster of one server that keeps its state; as a variable it gives way to a role or a join
    #[arg(long, env = "PRISM_BOOTSTRAP")]
    pub(crate) bootstrap: bool,
    /// Whether only the variable says so, as in an account's service: then any other way to begin counts above it.
    #[arg(skip)]
    pub(crate) bootstrap_is_default: bool,
    /// Found a cluster with as many servers as this, once all see each other; --join names them, --token-file has what is common to all
    #[arg(long, env = "PRISM_BOOTSTRAP_EXPECT", value_name = "N")]
    pub(crate) bootstrap_expect: Option<u16>,
    /// Do not start while any server named in --join can't be reached, or is of another cluster
    #[arg(long, global = true, env = "PRISM_STRICT_JOIN")]
    pub(crate) strict_join: bool,
    /// Announce this server on the local network by multicast DNS, in clear text: the cluster's id, its name and its port
    #[arg(long, global = true, env = "PRISM_ANNOUNCE_MDNS")]
    pub(crate) announce_mdns: bool,
    /// Take a server out of the cluster that was not heard of for so long, as long as the rest stays safe; `never`, or a time [default: 24h]
    #[arg(
        long,
        global = true,
        env = "PRISM_REMOVE_GONE_AFTER",
        value_name = "TIME"
    )]
    pub(crate) remove_gone_after: Option<String>,
    /// Forget a worker that is away for so long; until then it comes back by itself; `never`, or a time [default: 180d]
    #[arg(
        long,
        global = true,
        env = "PRISM_FORGET_WORKERS_AFTER",
        value_name = "TIME"
    )]
    pub(crate) forget_workers_after: Option<String>,
    /// How long finished jobs, their output and unused snapshots stay; a time, or `forever`; the cluster remembers it [default: 30d]
    #[arg(long, global = true, env = "PRISM_KEEP", value_name = "TIME")]
    pub(crate) keep: Option<String>,
    /// What this node is: `server`, or `worker` for one that runs work for a server and nothing else [default: server]
    #[arg(long, global = true, env = "PRISM_ROLE")]
    pub(crate) role: Option<String>,
    /// Where other machines come to, with mutual TLS, such as 0.0.0.0:4200 [default: where they came before, or nowhere]
    #[arg(long, global = true, env = "PRISM_SERF", value_name = "ADDRESS")]
    pub(crate) serf: Option<String>,
    /// Where the others reach that, when it is not what the route says: HOST, ADDRESS or HOST:PORT
    #[arg(long, global = true, env = "PRISM_ADVERTISE", value_name = "ADDRESS")]
    pub(crate) advertise: Option<String>,
    /// Servers of the cluster to join, HOST:PORT,HOST:PORT; the first that answers is taken; `mdns` finds them on the local network
    #[arg(long, global = true, env = "PRISM_JOIN", value_name = "SERVERS")]
    pub(crate) join: Option<String>,
    /// File with the join token; needed until this machine has joined
    #[arg(long, global = true, env = "PRISM_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Name of this node, a-z 0-9 and - [default: the host's name]
    #[arg(long, global = true, env = "PRISM_NAME")]
    pub(crate) name: Option<Name>,
    /// Address of the API, such as 0.0.0.0:8008; off loopback, or with https:// before it, with TLS [default: 127.0.0.1:8008, a free port for `dev` when that is taken]
    #[arg(long, global = true, env = "PRISM_API")]
    pub(crate) api: Option<String>,
    /// Certificate of the API (PEM), with those above it that clients do not know [default: one of the cluster's own authority]
    #[arg(long, global = true, env = "PRISM_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Its key (PEM)
    #[arg(long, global = true, env = "PRISM_TLS_KEY", value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Authorities above it (PEM), shown along, so that clients may pin one
    #[arg(long, global = true, env = "PRISM_TLS_CA", value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Let pages of these origins ask the API from a browser, such as http://localhost:3000
    #[arg(
        long,
        global = true,
        env = "PRISM_CORS_ORIGINS",
        value_name = "ORIGINS",
        value_delimiter = ',',
        alias = "cors-origin"
    )]
    pub(crate) cors_origins: Option<Vec<String>>,
    /// Directory for everything this node keeps [default: per user, /var/lib/prism for root]
    #[arg(long, global = true, env = "PRISM_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Labels of this node, k=v,k=v
    #[arg(long, global = true, env = "PRISM_LABELS")]
    pub(crate) labels: Option<String>,
    /// Run tasks that ask for `isolation: none` as plain processes, and show tasks this machine's folders (`volumes`); for tokens that have that right
    #[arg(long, global = true, env = "PRISM_ALLOW_PLAIN")]
    pub(crate) allow_plain: bool,
    #[command(flatten)]
    pub(crate) offers: crate::offers::OfferArgs,
    /// Share of memory in use above which nothing new is started, 0 to 1 [default: 0.8]
    #[arg(long, global = true, env = "PRISM_PRESSURE_THRESHOLD")]
    pub(crate) pressure_threshold: Option<f64>,
    /// error, warn, info, debug or trace [default: info]
    #[arg(long, global = true, env = "PRISM_LOG_LEVEL")]
    pub(crate) log_level: Option<String>,
    /// text or json [default: text]
    #[arg(long, global = true, env = "PRISM_LOG_FORMAT")]
    pub(crate) log_format: Option<String>,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    #[command(flatten)]
    pub(crate) issuer: IssuerArgs,
    /// Configuration file (TOML)
    #[arg(long, global = true, env = "PRISM_CONFIG")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// One node on loopback for trying things; writes its credentials into prismctl's context `dev`
    Dev,
    /// After most servers were lost: the same as `prismctl server`
    #[command(subcommand)]
    Server(ServerVerb),
    /// End what a server or worker that was stopped has left running on this machine
    End {
        /// Also remove the files of its sandboxes, snapshots, images and output, some of which an account cannot remove otherwise
        #[arg(long)]
        remove_files: bool,
    },
    /// Remove all that Prism keeps for this account on this machine, or in --data-dir; without --yes only shows where
    Purge {
        /// Do it
        #[arg(long)]
        yes: bool,
    },
    /// Write the manual pages of both programs into a directory
    #[command(hide = true)]
    Manual {
        /// The directory, which must be there
        into: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum ServerVerb {
    /// Make the stopped server of --data-dir the only one of its cluster; without --yes only shows what that means
    Recover {
        /// Do it
        #[arg(long)]
        yes: bool,
    },
}
