//! The settings that a container image brings for its main program.

use serde::{Deserialize, Serialize};

use crate::Millis;

/// An image's settings other than `ENV`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageConfig {
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub cmd: Vec<String>,
    /// `USER`: a name or ID, optionally with `:GROUP`.
    pub user: Option<String>,
    /// `WORKDIR`.
    pub workdir: Option<String>,
    /// `STOPSIGNAL`, as written; see [`crate::signal_number`].
    pub stop_signal: Option<String>,
    /// `HEALTHCHECK`.
    pub health: Option<ImageHealthCheck>,
    /// The `VOLUME` paths.
    pub volumes: Vec<String>,
}

/// An image's `HEALTHCHECK`, with Docker's defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageHealthCheck {
    /// Program and arguments.
    pub command: Vec<String>,
    /// Time between probes.
    pub interval: Millis,
    /// Time limit of one probe.
    pub timeout: Millis,
    /// Time after each start in which failures are not counted.
    pub start_period: Millis,
    /// Consecutive failures that make the container unhealthy.
    pub retries: u32,
}

impl ImageHealthCheck {
    /// Converts Docker's `Healthcheck` object, in which zero selects a default. Returns `None` if
    /// the check is disabled or has no command.
    pub fn from_docker(
        test: &[String],
        interval_ns: i64,
        timeout_ns: i64,
        start_period_ns: i64,
        retries: i64,
    ) -> Option<Self> {
        let (form, words) = test.split_first().filter(|(_, words)| !words.is_empty())?;
        let mut command = match form.as_str() {
            "CMD" => Vec::new(),
            "CMD-SHELL" => vec!["/bin/sh".to_owned(), "-c".to_owned()],
            _ => return None,
        };
        command.extend_from_slice(words);
        // The lower bound keeps an image from making its node probe in a busy loop.
        let duration = |ns: i64, default_ms: u64| match u64::try_from(ns) {
            Ok(0) | Err(_) => Millis(default_ms),
            Ok(ns) => Millis((ns / 1_000_000).max(10)),
        };
        Some(Self {
            command,
            interval: duration(interval_ns, 30_000),
            timeout: duration(timeout_ns, 30_000),
            start_period: duration(start_period_ns, 0),
            retries: match retries {
                ..=0 => 3,
                count => u32::try_from(count).unwrap_or(u32::MAX),
            },
        })
    }
}

/// The image that a name referred to when it was looked up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedImage {
    /// `NAME@sha256:HEX`.
    pub reference: String,
    /// No registry has the image. For Docker, `HEX` is then the image ID.
    #[serde(default)]
    pub local: bool,
    /// The image's settings.
    #[serde(default)]
    pub config: ImageConfig,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(test: &[&str], interval_ns: i64) -> Option<ImageHealthCheck> {
        let test: Vec<String> = test.iter().map(|word| (*word).to_owned()).collect();
        ImageHealthCheck::from_docker(&test, interval_ns, 0, -1, 0)
    }

    #[test]
    fn unset_health_settings_take_dockers_defaults() {
        let expected = ImageHealthCheck {
            command: vec!["ping".to_owned()],
            interval: Millis(2_000),
            timeout: Millis(30_000),
            start_period: Millis(0),
            retries: 3,
        };
        assert_eq!(check(&["CMD", "ping"], 2_000_000_000), Some(expected));
    }

    #[test]
    fn a_shell_check_runs_in_a_shell() {
        let command = check(&["CMD-SHELL", "a || b"], 0).unwrap().command;
        assert_eq!(command, ["/bin/sh", "-c", "a || b"]);
    }

    #[test]
    fn a_disabled_or_empty_check_is_none() {
        assert_eq!(check(&["NONE"], 0), None);
        assert_eq!(check(&["CMD"], 0), None);
        assert_eq!(check(&[], 0), None);
    }
}
