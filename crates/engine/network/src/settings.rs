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
/// The machine's trusted roots, by which servers are checked that get a credential.
pub(crate) const ROOTS: &str = "roots.pem";
pub(crate) const KEY: &str = "authority.key";

/// The rules.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Where it may connect to.
    pub allow: Vec<EgressRule>,
    /// What it publishes.
    pub publish: Vec<PublishedPort>,
    /// What is added to its requests; their hosts are allowed too.
    pub credentials: Vec<Credential>,
    /// Name servers to use instead of the host's resolver. The rules must allow their port 53.
    #[serde(default)]
    pub dns: Vec<IpAddr>,
    /// Carries the allowed TCP connections to public hosts.
    #[serde(default)]
    pub proxy: Option<crate::EgressProxy>,
}

/// A header for the requests to one host.
#[derive(Serialize, Deserialize)]
pub struct Credential {
    /// Its name and port.
    pub host: EgressRule,
    /// Whether it is for HTTPS, or else for plain HTTP.
    pub tls: bool,
    /// `NAME: VALUE`
    pub header: String,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credential({})", self.host)
    }
}

/// What a run is to see.
#[derive(Debug)]
pub struct GuestFiles {
    /// Its `/etc/resolv.conf`.
    pub resolver: PathBuf,
    /// The roots that it has to trust, if the relay stands in for a server.
    pub roots: Option<PathBuf>,
}

impl Settings {
    /// Writes them into a folder. `roots` gives the machine's in PEM.
    ///
    /// # Errors
    /// The disk's.
    pub fn write(&self, dir: &Path, roots: impl FnOnce() -> String) -> io::Result<GuestFiles> {
        // By another name first: a run from before a restart keeps the file that it has.
        let put = |name: &str, text: &str| {
            let path = dir.join(name);
            AtomicWrite::new(&path)
                .via(dir.join("new"))
                .exact_mode(0o644)
                .durability(Durability::None)
                .write(text.as_bytes())
                .map(|()| path)
        };
        put(FILE, &serde_json::to_string(self)?)?;
        let mut files = GuestFiles {
            resolver: put(
                "resolv.conf",
                &format!("nameserver {}\n", namespace::RESOLVER),
            )?,
            roots: None,
        };
        if self.credentials.iter().any(|credential| credential.tls) {
            let ((key, certificate), roots) =
                (authority::generate().map_err(io::Error::other)?, roots());
            put(KEY, &key)?;
            put(ROOTS, &roots)?;
            files.roots = Some(put("trusted.pem", &(certificate + &roots))?);
        }
        Ok(files)
    }

    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(dir.join(FILE))?)?)
    }
}

pub(crate) fn refusals_file(dir: &Path, run: &str) -> PathBuf {
    dir.join(format!("{run}.refused"))
}

/// The first few places that a run was kept from, for people.
pub fn take_refusals(dir: &Path, run: &RunId) -> Option<String> {
    let path = refusals_file(dir, run.as_str());
    let text = fs::read_to_string(&path).ok()?;
    let _goes_with_its_folder = fs::remove_file(path);
    Some(text)
}
