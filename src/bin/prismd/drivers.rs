//! Settings for the drivers that run workloads.

use std::ops::RangeInclusive;

use clap::builder::BoolishValueParser;
use prism_daemon::DriverSettings;
use prism_server::DockerConfig;
use prism_types::Millis;

use crate::{help, timeouts};

pub(crate) const FILE_KEYS: [&str; 7] = [
    "native_driver",
    "docker_driver",
    "docker_host",
    "allow_privileged",
    "reconcile_interval",
    "keep_logs",
    "keep_logs_size",
];

const KEEP_LOGS: RangeInclusive<Millis> = Millis(60_000)..=Millis(365 * 86_400_000);
const RECONCILE_INTERVAL: RangeInclusive<Millis> = Millis(1_000)..=Millis(3_600_000);

// Both the flags and the keys of the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct DriverArgs {
    /// Accept `process` and `container` workloads on Prism's own engine; jobs and sandboxes are not affected [default: true]
    #[arg(long, global = true, env = "PRISM_NATIVE_DRIVER", value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::WORKLOADS)]
    native_driver: Option<bool>,
    /// Accept `docker` workloads from tokens created with --allow docker [default: true with --docker-host, otherwise false]
    #[arg(long, global = true, env = "PRISM_DOCKER_DRIVER", value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::WORKLOADS)]
    docker_driver: Option<bool>,
    /// Enable the Docker driver with this local socket [default: unix:///var/run/docker.sock with --docker-driver]
    #[arg(long, global = true, env = "PRISM_DOCKER_HOST", value_name = "SOCKET")]
    #[arg(help_heading = help::WORKLOADS)]
    docker_host: Option<String>,
    /// Allow `privileged: true` in `docker` workloads, which gives them root access to this machine [default: false]
    #[arg(
        long,
        global = true,
        env = "PRISM_ALLOW_PRIVILEGED",
        value_name = "BOOL"
    )]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::WORKLOADS)]
    allow_privileged: Option<bool>,
    /// Check for missing, orphaned or changed instances this often, 1s to 1h [default: 30s]
    #[arg(
        long,
        global = true,
        env = "PRISM_RECONCILE_INTERVAL",
        value_name = "TIME"
    )]
    #[arg(help_heading = help::WORKLOADS)]
    reconcile_interval: Option<String>,
    /// Keep the output of workloads and agents this long, 1m to 365d [default: 30d]
    #[arg(long, global = true, env = "PRISM_KEEP_LOGS", value_name = "TIME")]
    #[arg(help_heading = help::WORKLOADS)]
    keep_logs: Option<String>,
    /// Keep this much output of each workload's removed instances on this node [default: 256Mi]
    #[arg(long, global = true, env = "PRISM_KEEP_LOGS_SIZE", value_name = "SIZE")]
    #[arg(help_heading = help::WORKLOADS)]
    keep_logs_size: Option<String>,
}

pub(crate) fn read(flags: DriverArgs, file: DriverArgs) -> Result<DriverSettings, String> {
    let switch = |args: &DriverArgs| {
        args.docker_driver
            .or(args.docker_host.as_ref().map(|_| true))
    };
    let docker = switch(&flags).or(switch(&file));
    let host = flags
        .docker_host
        .or(file.docker_host)
        .unwrap_or_else(|| DockerConfig::DEFAULT_HOST.to_owned());
    DockerConfig::socket_path(&host).map_err(|why| format!("--docker-host: {why}"))?;
    let allow_privileged = flags.allow_privileged.or(file.allow_privileged) == Some(true);
    if allow_privileged && docker.is_none() {
        return Err("--allow-privileged applies only to Docker; add --docker-driver".to_owned());
    }
    let interval = flags.reconcile_interval.or(file.reconcile_interval);
    let interval = timeouts::parse("--reconcile-interval", interval, RECONCILE_INTERVAL)?;
    let defaults = DriverSettings::default();
    let mut log_limits = defaults.log_limits;
    if let Some(age) =
        timeouts::parse("--keep-logs", flags.keep_logs.or(file.keep_logs), KEEP_LOGS)?
    {
        log_limits.age = age;
    }
    if let Some(size) = flags.keep_logs_size.or(file.keep_logs_size) {
        log_limits.size = size
            .parse::<prism_types::Bytes>()
            .map_err(|why| format!("--keep-logs-size: {why}"))?;
    }
    Ok(DriverSettings {
        log_limits,
        native: flags
            .native_driver
            .or(file.native_driver)
            .unwrap_or(defaults.native),
        docker_host: (docker == Some(true)).then_some(host),
        allow_privileged,
        reconcile_interval: interval.unwrap_or(defaults.reconcile_interval),
    })
}
