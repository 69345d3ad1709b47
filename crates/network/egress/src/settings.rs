//! Relay settings for a job or sandbox, stored in a directory that only the node's account can
//! read.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use prism_fs::{AtomicWrite, Durability};
use prism_types::{EgressRule, PublishedPort, RunId};
use serde::{Deserialize, Serialize};

use crate::{authority, namespace};

const FILE: &str = "settings.json";
/// File with the host's root certificates, used to verify the servers that receive credentials.
pub(crate) const ROOTS: &str = "roots.pem";
pub(crate) const KEY: &str = "authority.key";
/// The authority's certificate, followed by the other roots that the sandbox trusts.
const TRUSTED: &str = "trusted.pem";

/// The network rules that a relay enforces.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Allowed outbound destinations.
    pub allow: Vec<EgressRule>,
    /// Ports published on the node.
    pub publish: Vec<PublishedPort>,
    /// Credentials to inject into requests. Their hosts are implicitly allowed, unless a request
    /// rule names them.
    pub credentials: Vec<Credential>,
    /// Name servers to use instead of the host's resolver. The rules must allow their port 53.
    #[serde(default)]
    pub dns: Vec<IpAddr>,
    /// Carries the allowed TCP connections to public hosts.
    #[serde(default)]
    pub proxy: Option<crate::EgressProxy>,
    /// Set for workloads, which may call the cluster by its public name.
    #[serde(default)]
    pub ingress: Option<crate::IngressAccess>,
    /// The model APIs, whose origins are implicitly allowed and reached only through the meter.
    #[serde(default)]
    pub meter: Option<prism_meter::MeterSettings>,
    /// The meter's own membership of the service network, if an API's server is a workload.
    #[serde(default)]
    pub meter_link: Option<prism_runtime::ServiceLink>,
}

/// A header to inject into the requests to one host.
#[derive(Serialize, Deserialize)]
pub struct Credential {
    /// The host name and port.
    pub host: EgressRule,
    /// `true` for HTTPS requests, `false` for plain HTTP.
    pub tls: bool,
    /// `NAME: VALUE`
    pub header: String,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credential({})", self.host)
    }
}

/// Files to mount in the sandbox.
#[derive(Debug)]
pub struct GuestFiles {
    /// The sandbox's `/etc/resolv.conf`.
    pub resolver: PathBuf,
    /// The CA bundle that the sandbox must trust if the relay intercepts TLS.
    pub roots: Option<PathBuf>,
}

impl Settings {
    /// Writes the settings to `dir`. `roots` returns the host's root certificates as PEM.
    pub fn write(&self, dir: &Path, roots: impl FnOnce() -> String) -> io::Result<GuestFiles> {
        let put = |name: &str, text: &str| replace(dir, name, text);
        put(FILE, &serde_json::to_string(self)?)?;
        let mut files = GuestFiles {
            resolver: put(
                "resolv.conf",
                &format!("nameserver {}\n", namespace::RESOLVER),
            )?,
            roots: None,
        };
        if self.intercepts_tls() {
            let ((key, certificate), roots) =
                (authority::generate().map_err(io::Error::other)?, roots());
            put(KEY, &key)?;
            put(ROOTS, &roots)?;
            files.roots = Some(put(TRUSTED, &(certificate + &roots))?);
        }
        Ok(files)
    }

    /// Whether the relay needs a certificate authority.
    pub(crate) fn intercepts_tls(&self) -> bool {
        let mut apis = self.meter.iter().flat_map(|meter| &meter.apis);
        self.credentials.iter().any(|credential| credential.tls)
            || self.allow.iter().any(EgressRule::intercepts_tls)
            || apis.any(|metered| metered.api.origin().is_tls)
    }

    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(dir.join(FILE))?)?)
    }
}

/// Replaces a file by renaming, so that a run started before a restart keeps its version.
fn replace(dir: &Path, name: &str, text: &str) -> io::Result<PathBuf> {
    let path = dir.join(name);
    AtomicWrite::new(&path)
        .via(dir.join("new"))
        .exact_mode(0o644)
        .durability(Durability::None)
        .write(text.as_bytes())
        .map(|()| path)
}

/// Copies a relay's certificate authority, if `from` has one. Programs that continue from saved
/// memory trust only the authority that they started with. Both directories must be private.
pub fn copy_authority(from: &Path, to: &Path) -> io::Result<()> {
    if from.join(KEY).try_exists()? {
        for name in [KEY, TRUSTED] {
            replace(to, name, &fs::read_to_string(from.join(name))?)?;
        }
    }
    Ok(())
}

pub(crate) fn refusals_file(dir: &Path, run: &str) -> PathBuf {
    dir.join(format!("{run}.refused"))
}

/// The first few destinations that were denied to a run, since [`take_refusals`] last cleared them.
pub fn read_refusals(dir: &Path, run: &RunId) -> Vec<String> {
    let text = fs::read_to_string(refusals_file(dir, run.as_str())).unwrap_or_default();
    Vec::from_iter(text.split_terminator(", ").map(str::to_owned))
}

/// Returns and clears a human-readable list of the first few destinations that were denied to a run.
pub fn take_refusals(dir: &Path, run: &RunId) -> Option<String> {
    let path = refusals_file(dir, run.as_str());
    let text = fs::read_to_string(&path).ok()?;
    // On failure, the file is removed with its directory.
    let _ = fs::remove_file(path);
    Some(text)
}
