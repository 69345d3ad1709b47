//! The flags and configuration keys of a borrowed worker.

use std::ops::RangeInclusive;

use prism_daemon::{Allocation, BorrowedSettings};
use prism_types::{Bytes, MilliCpu, Millis};

use super::BorrowedOptions;
use crate::settings::Mode;
use crate::{help, timeouts};

pub(crate) const FILE_KEYS: [&str; 8] = [
    "borrowed",
    "cpu",
    "memory",
    "gpu",
    "max_lifetime",
    "disconnect_timeout",
    "spot_notice_url",
    "shutdown_command",
];

const TIMES: RangeInclusive<Millis> = Millis(1_000)..=Millis(3_650 * Millis::DAY.0);
const DISCONNECT_TIMEOUT: Millis = Millis(600_000);

// Both the flags and the keys of the configuration file.
#[derive(Debug, Default, PartialEq, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct BorrowedArgs {
    /// Run as a pool's worker: save logs and outputs on the servers, and stop all tasks on exit
    #[arg(long, global = true, env = "PRISM_BORROWED")]
    #[arg(help_heading = help::BORROWED)]
    borrowed: bool,
    /// Offer this many CPUs, such as 4 or 0.5 [default: from Slurm, the affinity mask and cgroups]
    #[arg(long, global = true, env = "PRISM_CPU", value_name = "CPUS")]
    #[arg(help_heading = help::BORROWED)]
    cpu: Option<MilliCpu>,
    /// Offer this much memory, such as 8Gi [default: 90% of the limit from Slurm, cgroups or the machine]
    #[arg(long, global = true, env = "PRISM_MEMORY", value_name = "SIZE")]
    #[arg(help_heading = help::BORROWED)]
    memory: Option<Bytes>,
    /// Offer at most this many GPUs [default: from Slurm, or all visible GPUs]
    #[arg(long, global = true, env = "PRISM_GPU", value_name = "COUNT")]
    #[arg(help_heading = help::BORROWED)]
    gpu: Option<u32>,
    /// Leave the cluster this long after starting [default: no limit]
    #[arg(long, global = true, env = "PRISM_MAX_LIFETIME", value_name = "TIME")]
    #[arg(help_heading = help::BORROWED)]
    max_lifetime: Option<String>,
    /// Stop all tasks and exit after this long without contact with the cluster [default: 10m]
    #[arg(
        long,
        global = true,
        env = "PRISM_DISCONNECT_TIMEOUT",
        value_name = "TIME"
    )]
    #[arg(help_heading = help::BORROWED)]
    disconnect_timeout: Option<String>,
    /// Leave the cluster when the EC2-compatible metadata service at this base URL announces a spot interruption [default: none]
    #[arg(long, global = true, env = "PRISM_SPOT_NOTICE_URL", value_name = "URL")]
    #[arg(help_heading = help::BORROWED)]
    spot_notice_url: Option<String>,
    /// Run this shell command before exiting, for example to power off the machine [default: none]
    #[arg(
        long,
        global = true,
        env = "PRISM_SHUTDOWN_COMMAND",
        value_name = "COMMAND"
    )]
    #[arg(help_heading = help::BORROWED)]
    shutdown_command: Option<String>,
}

pub(crate) fn read(
    flags: BorrowedArgs,
    file: BorrowedArgs,
    mode: Mode,
) -> Result<Option<BorrowedOptions>, String> {
    let args = BorrowedArgs {
        borrowed: flags.borrowed || file.borrowed,
        cpu: flags.cpu.or(file.cpu),
        memory: flags.memory.or(file.memory),
        gpu: flags.gpu.or(file.gpu),
        max_lifetime: flags.max_lifetime.or(file.max_lifetime),
        disconnect_timeout: flags.disconnect_timeout.or(file.disconnect_timeout),
        spot_notice_url: flags.spot_notice_url.or(file.spot_notice_url),
        shutdown_command: flags.shutdown_command.or(file.shutdown_command),
    };
    if args == BorrowedArgs::default() {
        return Ok(None);
    }
    if !args.borrowed {
        return Err("--cpu, --memory, --gpu, --max-lifetime, --disconnect-timeout, --spot-notice-url and --shutdown-command need --borrowed".to_owned());
    }
    if mode != Mode::Worker {
        return Err("--borrowed needs --role=worker".to_owned());
    }
    if args.cpu == Some(MilliCpu(0)) || args.memory == Some(Bytes(0)) {
        return Err("--cpu and --memory must be greater than 0".to_owned());
    }
    let disconnect_timeout =
        timeouts::parse("--disconnect-timeout", args.disconnect_timeout, TIMES)?;
    let spot_notice_url = args.spot_notice_url.map(|url| url.parse()).transpose();
    Ok(Some(BorrowedOptions {
        worker: BorrowedSettings {
            allocation: Allocation {
                cpu: args.cpu,
                memory: args.memory,
                gpus: args.gpu,
            },
            max_lifetime: timeouts::parse("--max-lifetime", args.max_lifetime, TIMES)?,
            disconnect_timeout: disconnect_timeout.unwrap_or(DISCONNECT_TIMEOUT),
            spot_notice_url: spot_notice_url.map_err(|why| format!("--spot-notice-url: {why}"))?,
        },
        shutdown_command: args.shutdown_command,
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests fail by panicking")]
    use super::*;

    fn from_file(text: &str, mode: Mode) -> Result<Option<BorrowedOptions>, String> {
        read(BorrowedArgs::default(), toml::from_str(text).unwrap(), mode)
    }

    #[test]
    fn no_metadata_service_or_shutdown_command_is_used_by_default() {
        let options = from_file("borrowed = true", Mode::Worker).unwrap().unwrap();
        assert_eq!(
            (options.worker.spot_notice_url, options.shutdown_command),
            (None, None)
        );
    }

    #[test]
    fn unusable_settings_are_refused_by_name() {
        for (text, mode, name) in [
            ("borrowed = true", Mode::Bootstrap, "--role=worker"),
            ("cpu = 2", Mode::Worker, "--borrowed"),
            ("borrowed = true\ncpu = 0", Mode::Worker, "--cpu"),
            (
                "borrowed = true\nmax_lifetime = 'soon'",
                Mode::Worker,
                "--max-lifetime",
            ),
            (
                "borrowed = true\nspot_notice_url = 'http://127.0.0.1/latest'",
                Mode::Worker,
                "--spot-notice-url",
            ),
        ] {
            assert!(from_file(text, mode).unwrap_err().contains(name), "{text}");
        }
    }
}
