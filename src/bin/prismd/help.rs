//! Topics and examples for `prismd --help`, the shorter help of `prismd dev`, and the pages of `-h`.

use clap::{Arg, Command};
use prism_cli::short_help::ShortHelp;

pub(crate) const NODE: &str = "Node";
pub(crate) const CLUSTER: &str = "Cluster";
pub(crate) const BORROWED: &str = "Borrowed workers";
pub(crate) const API: &str = "HTTP API";
pub(crate) const TASKS: &str = "Tasks and data";
pub(crate) const WORKLOADS: &str = "Workloads";
pub(crate) const GUESTS: &str = "Virtual machines";
pub(crate) const ROUTES: &str = "Published ports and routes";
pub(crate) const IMAGES: &str = "Images";
pub(crate) const LOGGING: &str = "Logging";
pub(crate) const MONITORING: &str = "Monitoring";
pub(crate) const STORE: &str = "State store";
pub(crate) const ISSUER: &str = "Certificate issuer";

pub(crate) const EXAMPLES: &str = "\
Examples:
  # Try Prism on this machine
  prismd dev

  # Create a cluster that other nodes can join, with a remotely accessible API
  prismd --bootstrap --name=first-node --serf=0.0.0.0:4200 --api=0.0.0.0:8008

  # Add a worker, with a token from `prismctl server join-token`
  prismd --role=worker --join=first-node:4200 --token-file=join.token

  # Create three servers that share a token from `prismctl server bootstrap-token`
  prismd --bootstrap-expect=3 --join=a:4200,b:4200,c:4200 --token-file=boot.token

  # Run Docker containers for your own scheduler, over gRPC
  prismd --bootstrap --grpc=0.0.0.0:50051 --docker-driver

  # Serve routes over HTTPS, with certificates from Let's Encrypt
  prismd --bootstrap --acme-email=ops@example.com

  # Store the cluster state in an existing etcd
  prismd --bootstrap --store=etcd --etcd-endpoints=http://127.0.0.1:2379

  # Issue node certificates from Vault
  prismd --bootstrap --serf=0.0.0.0:4200 --issuer=vault --vault-ca=ca.pem \\
    --vault-address=https://vault:8200 --vault-token-file=vault.token

Each setting is a flag (--data-dir), an environment variable (PRISM_DATA_DIR) and
a configuration file key (data_dir). Flags override the environment, which
overrides the file.";

pub(crate) const DEV_NOTES: &str = "\
The API listens on loopback by default, and its credentials are saved in the
prismctl context `dev`. Ctrl-C stops the node and everything it runs. A second
Ctrl-C kills the workloads that are still in their grace period.

For cluster options, see `prismd --help`.";

pub(crate) const FORCE_START_NOTES: &str = "\
After a restart, a node starts no work on backed-up data until it reaches a
leader, because the data may have been recovered on another node. Force a start
only if you know that it was not. Otherwise two copies accept writes, and the
cluster keeps only those of the recovered copy.";

pub(crate) const SHORT: &[ShortHelp] = &[
    ShortHelp {
        path: "",
        body: "\
Examples:
  prismd dev
  prismd --bootstrap --serf=0.0.0.0:4200 --api=0.0.0.0:8008
  prismd --role=worker --join=first-node:4200 --token-file=join.token

Common options:
      --bootstrap          Create a cluster with this node as its first server
      --join <SERVERS>     Join a cluster through these HOST:PORT addresses
      --token-file <FILE>  Join with a token from `prismctl server join-token`
      --role <ROLE>        Run as `server` or `worker` [default: server]
      --serf <ADDRESS>     Listen for other nodes on this address
      --api <ADDRESS>      Serve the API here [default: 127.0.0.1:8008]
      --data-dir <DIR>     Keep this node's data in this directory
      --config <FILE>      Read settings from this TOML file",
    },
    ShortHelp {
        path: "dev",
        body: "\
Examples:
  prismd dev
  prismd dev --data-dir ./prism-data --volume datasets=/srv/datasets:ro

Common options:
      --api <ADDRESS>      Serve the API here [default: 127.0.0.1:8008 if free]
      --data-dir <DIR>     Keep this node's data in this directory
      --volume <NAME=DIR>  Offer a directory to jobs and sandboxes as a volume
      --docker-driver      Accept workloads of the kind `docker`
      --allow-emulation    Run virtual machines without KVM, slowly
      --log-level <LEVEL>  Log error, warn, info, debug or trace [default: info]

prismctl uses the node at once. Ctrl-C stops the node and everything it runs.",
    },
];

/// Hides the cluster, store and issuer flags from `prismd dev --help`. They are still parsed.
///
/// clap does not propagate a global flag to a subcommand that already defines it, so `dev` gets
/// hidden copies. Call this after any other change to the flags, or the copies will miss it.
pub(crate) fn hide_cluster_flags_in_dev(command: Command) -> Command {
    let hidden: Vec<Arg> = command
        .get_arguments()
        .filter(|arg| arg.is_global_set())
        .filter(|arg| {
            matches!(
                arg.get_help_heading(),
                Some(CLUSTER | BORROWED | STORE | ISSUER)
            )
        })
        .map(|arg| arg.clone().hide(true))
        .collect();
    command.mut_subcommand("dev", |dev| dev.args(hidden))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests fail by panicking")]
    use clap::CommandFactory;

    use super::*;
    use crate::args::Args;

    fn parse(line: &str) -> Result<clap::ArgMatches, clap::Error> {
        hide_cluster_flags_in_dev(Args::command()).try_get_matches_from(line.split(' '))
    }

    #[test]
    fn main_help_lists_every_flag_under_a_topic() {
        let help = parse("prismd --help").unwrap_err().to_string();
        for arg in Args::command().get_arguments() {
            let (flag, topic) = (arg.get_long().unwrap(), arg.get_help_heading().unwrap());
            let (_, section) = help.split_once(&format!("\n{topic}:")).unwrap();
            assert!(section.contains(&format!("\n      --{flag}")), "{flag}");
        }
    }

    #[test]
    fn dev_help_hides_cluster_flags() {
        let help = parse("prismd dev --help").unwrap_err().to_string();
        for hidden in [
            "--serf", "--join", "--role", "--etcd-", "--vault-", "Cluster:",
        ] {
            assert!(!help.contains(hidden), "{hidden}: {help}");
        }
        for shown in ["--api", "--data-dir", "--volume", "--log-level"] {
            assert!(help.contains(shown), "{shown}: {help}");
        }
    }

    #[test]
    fn dev_accepts_hidden_flags_before_and_after_the_subcommand() {
        for line in [
            "prismd dev --serf=127.0.0.1:0 --announce-mdns --store=raft",
            "prismd --serf=127.0.0.1:0 --announce-mdns --store=raft dev",
        ] {
            let args = Args::read(&parse(line).unwrap()).unwrap();
            assert_eq!(args.serf.as_deref(), Some("127.0.0.1:0"), "{line}");
            assert!(args.announce_mdns, "{line}");
        }
    }
}
