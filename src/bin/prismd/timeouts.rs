//! Settings for how quickly the cluster detects a lost node or leader, and moves idle records to disk.

use std::ops::RangeInclusive;

use prism_daemon::ClusterTimeouts;
use prism_types::{LEASE, Millis};

use crate::help;

pub(crate) const FILE_KEYS: [&str; 3] = ["node_lease", "election_timeout", "cool_after"];

/// The minimum leaves room for the heartbeats of a node that has the default setting.
const NODE_LEASE: RangeInclusive<Millis> = Millis(6_000)..=Millis(600_000);
const ELECTION_TIMEOUT: RangeInclusive<Millis> = Millis(100)..=Millis(5_000);
const COOL_AFTER: RangeInclusive<Millis> = Millis(0)..=Millis::DAY;

// Both the flags and the keys of the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct TimeoutArgs {
    /// Mark a silent node offline and reschedule its tasks after this time, 6s to 10m; at least 15s while it runs a single-instance job; use one value on all nodes [default: 15s]
    #[arg(long, global = true, env = "PRISM_NODE_LEASE", value_name = "TIME")]
    #[arg(help_heading = help::CLUSTER)]
    node_lease: Option<String>,
    /// Start replacing a silent leader after this time, 100ms to 5s; with etcd, rounded up to whole seconds and at least 2s; use one value on all servers [default: 500ms, or 5s with etcd]
    #[arg(
        long,
        global = true,
        env = "PRISM_ELECTION_TIMEOUT",
        value_name = "TIME"
    )]
    #[arg(help_heading = help::CLUSTER)]
    election_timeout: Option<String>,
    /// Move a finished job or a sleeping agent from memory to disk after this time, 0s to 1d; use one value on all servers [default: 5m]
    #[arg(long, global = true, env = "PRISM_COOL_AFTER", value_name = "TIME")]
    #[arg(help_heading = help::CLUSTER)]
    cool_after: Option<String>,
}

pub(crate) fn read(flags: TimeoutArgs, file: TimeoutArgs) -> Result<ClusterTimeouts, String> {
    let lease = flags.node_lease.or(file.node_lease);
    let election = flags.election_timeout.or(file.election_timeout);
    let cool_after = flags.cool_after.or(file.cool_after);
    Ok(ClusterTimeouts {
        node_lease: parse("--node-lease", lease, NODE_LEASE)?.unwrap_or(LEASE),
        election: parse("--election-timeout", election, ELECTION_TIMEOUT)?,
        cool_after: parse("--cool-after", cool_after, COOL_AFTER)?
            .unwrap_or(ClusterTimeouts::default().cool_after),
    })
}

pub(crate) fn parse(
    flag: &str,
    text: Option<String>,
    range: RangeInclusive<Millis>,
) -> Result<Option<Millis>, String> {
    let Some(text) = text else { return Ok(None) };
    match prism_types::parse_duration(&text) {
        Ok(time) if range.contains(&time) => Ok(Some(time)),
        _ => Err(format!(
            "{flag}: expected a time from {} to {}, found {text:?}",
            range.start(),
            range.end()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(text: &str) -> TimeoutArgs {
        TimeoutArgs {
            node_lease: Some(text.to_owned()),
            ..TimeoutArgs::default()
        }
    }

    #[test]
    fn a_flag_overrides_the_file() {
        let read = read(lease("8s"), lease("1m"));
        assert_eq!(read.map(|t| t.node_lease), Ok(Millis(8_000)));
    }

    #[test]
    fn a_time_out_of_range_is_refused() {
        for text in ["5s", "11m", "soon"] {
            let read = read(lease(text), TimeoutArgs::default());
            assert!(read.is_err_and(|why| why.contains("--node-lease") && why.contains(text)));
        }
    }
}
