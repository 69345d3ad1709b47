//! The command line of `deploy`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use prism_app::{AddonKind, parse_port, parse_volume_path};
use prism_types::{Bytes, MilliCpu, Millis, Name, PublishedPort, parse_duration};
use serde_json::Value;

use crate::attach_args::network;
use crate::impact::DataLossArgs;
use crate::model_args::ModelArgs;
use crate::verb::build::BuildStepArgs;

/// Build and run a directory, and print its URL.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl deploy
  prismctl deploy shop --with postgres --route https://shop.example
  prismctl deploy --volume /data --env-file prod.env --network internet
  prismctl deploy --git https://git.example.com/shop.git#main

Uses the directory's prism.yaml, workload or Compose file, else its Dockerfile,
else generates one for Python, Node, Go or static files. The last line of
standard output is the URL. The app keeps its settings and build options, so
later deploys need no flags.")]
pub struct DeployArgs {
    /// Directory to deploy
    #[arg(default_value = ".")]
    pub(super) dir: PathBuf,
    /// Name of the app, workload or stack [default: from the file or the directory]
    #[arg(long)]
    pub(super) name: Option<Name>,
    /// Let the server build this repository instead of a directory; needs a token with --allow git
    #[arg(long, value_name = "URL[#REF]", conflicts_with_all = ["dir", "print_dockerfile", "no_build", "no_cache", "pull"])]
    pub(super) git: Option<String>,
    /// Change only the settings, and keep the image that the app runs
    #[arg(long, conflicts_with_all = ["print_dockerfile", "no_cache", "pull"])]
    pub(super) no_build: bool,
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
    #[arg(long, value_parser = builders())]
    pub(super) builder: Option<String>,
    /// Base of the generated Dockerfile: an image, `host` for the node's /usr, or `auto` [default: auto]
    #[arg(long)]
    pub(super) image: Option<String>,
    /// Shell command that starts the server, or `auto` [default: auto]
    #[arg(long)]
    pub(super) command: Option<String>,
    /// Port that the program listens on, also passed as PORT, or `none` [default: EXPOSE, or 8000]
    #[arg(long, value_parser = parse_port)]
    pub(super) port: Option<Value>,
    /// Port on the nodes; 0 allocates one [default: 0 for a server on loopback, otherwise 0.0.0.0:0]
    #[arg(long, value_name = "[ADDRESS:]PORT", value_parser = node_address)]
    pub(super) publish: Option<String>,
    /// Serve this host name instead of a port; https://HOST serves HTTPS, with a trusted certificate if ACME is on; repeat it to list all names
    #[arg(long, value_name = "HOST")]
    pub(super) route: Vec<String>,
    /// Admit only visitors with at least this role in the namespace; `off` makes the routes public [default without a value: viewer]
    #[arg(long, value_name = "ROLE", num_args = 0..=1, require_equals = true, default_missing_value = "viewer", value_parser = ["viewer", "submitter", "operator", "admin", "off"])]
    pub(super) login: Option<String>,
    #[command(flatten)]
    pub(super) variables: VariableArgs,
    /// Expose this secret as an environment variable; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) secret: Vec<String>,
    /// Keep this directory, or this file if its name has an extension, in a managed volume; may be repeated
    #[arg(long, value_name = "PATH", value_parser = parse_volume_path)]
    pub(super) volume: Vec<String>,
    /// Add `postgres` or `redis`, and pass its URL as DATABASE_URL or REDIS_URL; IMAGE can be `host`; may be repeated
    #[arg(long, value_name = "SERVER[=IMAGE]", value_parser = addon)]
    pub(super) with: Vec<(String, Value)>,
    /// Do not run this server or Procfile process; a server's volume is kept; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) without: Vec<String>,
    /// Restart an instance that fails to answer this URL path, such as /healthz; `none` turns off all checks
    #[arg(long, value_name = "PATH", value_parser = health_path)]
    pub(super) health: Option<String>,
    /// Return a setting to its default, such as build.target or resources.memory; may be repeated
    #[arg(long, value_name = "FIELD")]
    pub(super) reset: Vec<String>,
    /// Allow outbound connections to `internet` or to host names and IP ranges with :PORT, or only requests such as 'GET|HEAD example.com/docs/*' [default: none]
    #[arg(long, value_delimiter = ',', value_name = "WHERE", value_parser = network)]
    pub(super) network: Vec<String>,
    #[command(flatten)]
    pub(super) models: ModelArgs,
    /// Number of instances of the web process [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) replicas: Option<u32>,
    /// CPU of each instance, such as 2 or 500m [default: at most 1]
    #[arg(long)]
    pub(super) cpu: Option<MilliCpu>,
    /// Memory to reserve for each instance, and its limit [default: reserve 32Mi, with a limit of 512Mi]
    #[arg(long)]
    pub(super) memory: Option<Bytes>,
}

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct VariableArgs {
    /// Set an environment variable; NAME alone copies your value; may be repeated
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = crate::verb::sandbox::variable)]
    pub(super) env: Vec<(String, String)>,
    /// Set the variables of this file, which has the format of Compose's env files; may be repeated
    #[arg(long, value_name = "FILE")]
    pub(super) env_file: Vec<String>,
    /// Remove this variable or secret, or unmount the volume at this path; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) unset: Vec<String>,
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
    /// Memory to reserve for each build step, and its limit [default: reserve 64Mi; limit to 75% of the node's memory, from 1Gi to 8Gi]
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

fn builders() -> PossibleValuesParser {
    PossibleValuesParser::new(
        ["auto", "dockerfile"]
            .iter()
            .chain(prism_detect::BUILDERS)
            .copied(),
    )
}

fn health_path(text: &str) -> Result<String, &'static str> {
    match text.starts_with('/') || text == "none" {
        true => Ok(text.to_owned()),
        false => Err("expected a URL path such as /healthz, or none"),
    }
}

fn addon(text: &str) -> Result<(String, Value), &'static str> {
    let (name, image) = text
        .split_once('=')
        .map_or((text, true.into()), |(name, image)| (name, image.into()));
    let kind = AddonKind::named(name)
        .ok_or("expected postgres or redis, optionally followed by =IMAGE")?;
    Ok((kind.name().to_owned(), image))
}
