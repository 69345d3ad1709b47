//! Replaces the rules of a running relay. The relay of an instance creates a file, and checks it
//! before each new connection, so a change applies as soon as it is written.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use prism_fs::{AtomicWrite, Durability};
use prism_types::{EgressRule, RunId};

use crate::Settings;

/// How long an open TCP connection can carry data without a check.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

fn path(dir: &Path, run: &RunId) -> PathBuf {
    dir.join(format!("{}.rules", run.as_str()))
}

/// Holds `true` or `false`: whether the relay can intercept TLS. A relay that predates request rules
/// does not write it, and would add secrets to every request.
fn interception_path(dir: &Path, run: &RunId) -> PathBuf {
    dir.join(format!("{}.intercepts", run.as_str()))
}

fn version(path: &Path) -> io::Result<(u64, SystemTime)> {
    let file = fs::metadata(path)?;
    Ok((file.ino(), file.modified()?))
}

/// Replaces [`crate::Settings::allow`] for the current run of an instance.
///
/// # Errors
/// `NotFound` if the run has no relay that would read the rules. `Unsupported` if they need TLS
/// interception, and the run was started without a certificate authority.
pub fn replace_rules(dir: &Path, run: &RunId, rules: &[EgressRule]) -> io::Result<()> {
    let path = path(dir, run);
    version(&path)?;
    if rules.iter().any(EgressRule::has_request_pattern) {
        let intercepts_tls = fs::read_to_string(interception_path(dir, run))? == "true";
        if !intercepts_tls && rules.iter().any(EgressRule::intercepts_tls) {
            return Err(io::ErrorKind::Unsupported.into());
        }
    }
    AtomicWrite::new(&path)
        .via_extension("new")
        .mode(0o666)
        .durability(Durability::None)
        .write(&serde_json::to_vec(rules)?)
}

pub(crate) struct RulesFile {
    path: PathBuf,
    version: (u64, SystemTime),
    checked: Instant,
}

impl RulesFile {
    pub(crate) fn create(dir: &Path, run: &RunId, settings: &Settings) -> io::Result<Self> {
        let intercepts_tls = settings.intercepts_tls().to_string();
        fs::write(interception_path(dir, run), intercepts_tls)?;
        let path = path(dir, run);
        fs::write(&path, serde_json::to_vec(&settings.allow)?)?;
        Ok(Self {
            version: version(&path)?,
            checked: Instant::now(),
            path,
        })
    }

    /// The new rules, if they have changed. An unreadable file allows nothing.
    pub(crate) fn poll(&mut self, is_open_connection: bool) -> Option<Vec<EgressRule>> {
        if is_open_connection && self.checked.elapsed() < CHECK_INTERVAL {
            return None;
        }
        self.checked = Instant::now();
        let new = version(&self.path)
            .ok()
            .filter(|new| *new != self.version)?;
        let Ok(bytes) = fs::read(&self.path) else {
            return Some(Vec::new());
        };
        self.version = new;
        Some(serde_json::from_slice(&bytes).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_https_request_rule_needs_a_relay_that_intercepts_tls() {
        let (dir, run) = (tempfile::tempdir().unwrap(), RunId::new("box").unwrap());
        RulesFile::create(dir.path(), &run, &Settings::default()).unwrap();
        let replace = |rule: &str| {
            replace_rules(dir.path(), &run, &[rule.parse().unwrap()]).map_err(|e| e.kind())
        };
        assert_eq!(replace("GET http://a.test/*"), Ok(()));
        assert_eq!(replace("GET a.test/*"), Err(io::ErrorKind::Unsupported));
    }
}
