//! Builds `wrk` command lines and reads their reports.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The traffic of one measurement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LoadPattern {
    /// Small responses on persistent connections.
    KeepAlive,
    /// Small responses, with one connection per request.
    Close,
    /// Downloads of a large file.
    Bulk,
}

impl LoadPattern {
    pub fn unit(self) -> &'static str {
        match self {
            Self::KeepAlive | Self::Close => "per_s",
            Self::Bulk => "mib_per_s",
        }
    }

    /// A shell command that loads an origin for a second. `site` is the directory of `report.lua`.
    pub fn command(self, site: &str, target: &str) -> String {
        let (options, path) = match self {
            Self::KeepAlive => ("-c32", ""),
            Self::Close => ("-c32 -H 'Connection: close'", ""),
            Self::Bulk => ("-c4", "bulk"),
        };
        let host = match target.starts_with("https:") {
            true => "tls.bench.test",
            false => "bench.test",
        };
        format!(
            "/usr/bin/wrk -t1 -d1s -s {site}/report.lua -H 'Host: {host}' {options} {target}/{path}"
        )
    }

    /// The rate in [`Self::unit`]. A single failed request is an error.
    pub fn rate(self, output: &str) -> Result<u64> {
        let totals: Value = serde_json::from_str(output.lines().last().unwrap_or_default())
            .with_context(|| format!("wrk printed no totals:\n{output}"))?;
        let total = |name: &str| {
            totals[name]
                .as_u64()
                .with_context(|| format!("wrk did not report `{name}`"))
        };
        ensure!(total("failed")? == 0, "requests failed:\n{output}");
        ensure!(total("requests")? > 0, "no request completed:\n{output}");
        let amount = match self {
            Self::KeepAlive | Self::Close => total("requests")?,
            Self::Bulk => total("bytes")? >> 20,
        };
        Ok(amount * 1_000_000 / total("microseconds")?.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(requests: u64, failed: u64) -> String {
        let totals = serde_json::json!({"requests": requests, "bytes": 8 << 20, "microseconds": 2_000_000, "failed": failed});
        format!("Running 1s test\n{totals}\n")
    }

    #[test]
    fn rates_use_the_measured_duration() {
        assert_eq!(LoadPattern::Close.rate(&report(100, 0)).ok(), Some(50));
        assert_eq!(LoadPattern::Bulk.rate(&report(100, 0)).ok(), Some(4));
    }

    #[test]
    fn a_run_with_a_failure_or_without_responses_is_an_error() {
        for output in [report(100, 1), report(0, 0), String::new()] {
            assert!(LoadPattern::KeepAlive.rate(&output).is_err());
        }
    }
}
