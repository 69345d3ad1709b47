//! Implements `--join=mdns` and `--announce-mdns`. A discovered server is trusted only after it proves that
//! it belongs to the intended cluster.

use std::net::SocketAddr;
use std::time::Duration;

use prism_gossip::mdns::{Announcement, announce, find};
use prism_types::{Id, Name};

/// What `--join` says instead of a server.
pub(crate) const MDNS: &str = "mdns";
/// How long one search takes, and how often it is made when nobody answers.
const SEARCH: Duration = Duration::from_secs(2);
const SEARCHES: usize = 3;

/// Where servers say that they are.
pub(crate) async fn search() -> Vec<SocketAddr> {
    for _ in 0..SEARCHES {
        // It blocks.
        let found = prism_spawn::blocking(|| find(SEARCH)).await;
        match found {
            Ok(Ok(found)) if !found.is_empty() => {
                for server in &found {
                    let (name, address, cluster) = (&server.name, server.address, server.cluster);
                    tracing::info!(%name, %address, %cluster, "found on the local network");
                }
                return found.into_iter().map(|f| f.address).collect();
            }
            Ok(Ok(_)) => {}
            Ok(Err(why)) => {
                tracing::warn!(%why, "cannot discover servers on the local network");
                return Vec::new();
            }
            Err(_) => return Vec::new(),
        }
    }
    tracing::warn!("no server found on the local network; start one with --announce-mdns");
    Vec::new()
}

/// Announces this server for as long as the answer is kept; what does not work is said in the log.
pub(crate) fn tell(cluster: Id, name: &Name, port: u16) -> Option<Announcement> {
    match announce(cluster, name, port) {
        Ok(announcement) => Some(announcement),
        Err(why) => {
            tracing::warn!(%why, "cannot announce this server on the local network");
            None
        }
    }
}
