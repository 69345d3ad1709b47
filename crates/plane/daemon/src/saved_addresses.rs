//! Saves cluster addresses so that later starts need no flags. If the file is lost, the flags must be given
//! again.

use std::net::SocketAddr;
use std::path::Path;

use prism_fs::AtomicWrite;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

const FILE: &str = "network.json";

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SavedAddresses {
    /// Where a server listened for members.
    pub(crate) serf: Option<SocketAddr>,
    /// What it was told to advertise.
    pub(crate) advertise: Option<String>,
    /// What it chose to advertise, being told nothing.
    pub(crate) chosen: Option<SocketAddr>,
    /// What it was told with `--join` last: perhaps the only way to a server, as through a forwarded port.
    pub(crate) told: Vec<String>,
    /// The servers that a worker knows of.
    pub(crate) servers: Vec<String>,
}

impl SavedAddresses {
    pub(crate) fn load(data: &Path) -> Self {
        let bytes = std::fs::read(data.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(crate) fn save(&self, data: &Path) {
        if *self == Self::load(data) {
            return;
        }
        let bytes = serde_json::to_vec_pretty(self).map_err(std::io::Error::other);
        if let Err(why) = bytes.and_then(|bytes| {
            AtomicWrite::new(&data.join(FILE))
                .via_extension("tmp")
                .write(&bytes)
        }) {
            tracing::warn!(%why, "cannot save the cluster addresses; the next start will need --serf or --join");
        }
    }
}

/// Listens where it is told. Where any port will do it is that of the start before, if that is free: others look for it there.
pub(crate) async fn listen(
    at: SocketAddr,
    before: Option<u16>,
) -> std::io::Result<(TcpListener, SocketAddr)> {
    let again = match before.filter(|_| at.port() == 0) {
        Some(port) => TcpListener::bind(SocketAddr::new(at.ip(), port)).await.ok(),
        None => None,
    };
    let listener = match again {
        Some(listener) => listener,
        None => TcpListener::bind(at).await?,
    };
    let listens = listener.local_addr()?;
    Ok((listener, listens))
}

/// What a data directory can go on as without being told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartedAs {
    /// A server, alone or of several.
    Server,
    /// A worker that knows its servers.
    Worker,
}

/// What this directory can go on as, if anything.
pub fn started_as(data: &Path) -> Option<StartedAs> {
    if data.join("store").exists() || data.join(crate::on_etcd::MARKER_FILE).exists() {
        return Some(StartedAs::Server);
    }
    (!SavedAddresses::load(data).servers.is_empty()).then_some(StartedAs::Worker)
}
