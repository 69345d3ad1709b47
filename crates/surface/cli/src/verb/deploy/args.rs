//! The command line of `deploy`.

use std::path::PathBuf;

use clap::Args;
use prism_types::{Bytes, MilliCpu, Millis, Name, PublishedPort, parse_duration};

use crate::attach_args::network;
use crate::impact::DataLossArgs;
use crate::verb::build::BuildStepArgs;

/// Build and run a directory, and print its URL.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl deploy
  prismctl deploy shop --secret database-url --network internet
  prismctl deploy --image host

Uses the directory's workload or Compose file, else its Dockerfile, else
generates one for Python, Node or static files. The last line of standard
output is the URL. Later deploys keep the settings, but not the build options.")]
pub struct DeployArgs {
    /// Directory to deploy
    #[arg(default_value = ".")]
    pub(super) dir: PathBuf,
    /// Name of the workload or stack [default: from the file or the directory]
    #[arg(long)]
    pub(super) name: Option<Name>,
    /// Print the Dockerfile and exit; needs no server
    #[arg(long)]
    pub print_dockerfile: bool,
    /// Limit each of the build, the rollout and the wait for the URL to this time [default: 1h, none and 30s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub time_limit: Option<Millis>,
    #[command(flatten)]
    pub(super) loss: DataLossArgs,
    #[command(flatten, next_help_heading = "Settings")]
    pub(super) settings: SettingArgs,
    #[command(flatten, next_help_heading = "Build options")]
    pub(super) build: DeployBuildArgs,
}

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct SettingArgs {
    /// Choose the type of project or its installer [default: auto]
    #[arg(long, value_parser = ["auto", "dockerfile", "python", "pip", "uv", "node", "npm", "pnpm", "yarn", "static"])]
    pub(super) builder: Option<String>,
    /// Base of the generated Dockerfile: an image, `host` for the node's /usr, or `auto` [default: auto]
    #[arg(long)]
    pub(super) image: Option<String>,
    /// Shell command that starts the server, or `auto` [default: auto]
    #[arg(long)]
    pub(super) command: Option<String>,
    /// Port that the program listens on, also passed as PORT [default: EXPOSE, or 8000]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) port: Option<u16>,
    /// Port on the nodes; 0 allocates one [default: 0 for a server on loopback, otherwise 0.0.0.0:0]
    #[arg(long, value_name = "[ADDRESS:]PORT", value_parser = node_address)]
    pub(super) publish: Option<String>,
    /// Serve this host name instead of a port; https://HOST also gets a certificate
    #[arg(long, value_name = "HOST")]
    pub(super) route: Option<String>,
    /// Set an environment variable; NAME alone copies your value; may be repeated
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = crate::verb::sandbox::variable)]
    pub(super) env: Vec<(String, String)>,
    /// Expose this secret as an environment variable; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) secret: Vec<String>,
    /// Remove this variable or secret; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) unset: Vec<String>,
    /// Allow outbound connections to `internet`, or to host names and IP ranges with :PORT [default: none]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    pub(super) network: Vec<String>,
    /// Number of instances [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) replicas: Option<u32>,
    /// CPU of each instance, such as 2 or 500m [default: at most 1]
    #[arg(long)]
    pub(super) cpu: Option<MilliCpu>,
    /// Memory of each instance [default: 512Mi]
    #[arg(long)]
    pub(super) memory: Option<Bytes>,
}

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct DeployBuildArgs {
    #[command(flatten)]
    pub(super) steps: BuildStepArgs,
    /// Offer this secret to the build; generated Dockerfiles read the IDs netrc and npmrc; may be repeated
    #[arg(long, value_name = "[ID=]NAME")]
    pub(super) build_secret: Vec<String>,
    /// Like --network, for the build [default: internet]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    pub(super) build_network: Vec<String>,
    /// Memory limit of each build step [default: half of the free memory, at most 8Gi]
    #[arg(long, value_name = "MEMORY")]
    pub(super) build_memory: Option<Bytes>,
}

fn node_address(text: &str) -> Result<String, &'static str> {
    let is_valid = text.parse::<u16>().is_ok() || text.parse::<std::net::SocketAddr>().is_ok();
    let port = format!("{text}:1")
        .parse::<PublishedPort>()
        .ok()
        .filter(|_| is_valid);
    port.map(|port| port.outside.to_string())
        .ok_or("expected 8080 or 0.0.0.0:8080; set the program's own port with --port")
}
