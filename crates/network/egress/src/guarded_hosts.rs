//! Finds the addresses of guarded hosts: the origins of model APIs, and the hosts that only request
//! rules allow. A run could otherwise skip the DNS query, and reach such a host by its address or
//! under another allowed name.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::dns::look_up_on_host;
use crate::policy::Policy;

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// A slow name server must not hold up the connections to other hosts.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// When each guarded host was last looked up.
#[derive(Default)]
pub(crate) struct GuardedHosts(Mutex<HashMap<String, Instant>>);

impl GuardedHosts {
    /// Looks up the guarded hosts that could be at `requested`, and records their addresses.
    pub(crate) async fn locate(&self, policy: &Policy, requested: SocketAddr) {
        let names = policy.guarded_candidates(requested);
        if names.is_empty() {
            return;
        }
        // Held during the lookups, so that no other connection is routed before they finish.
        let mut looked_up = self.0.lock().await;
        looked_up.retain(|_, at| at.elapsed() < REFRESH_INTERVAL);
        let mut lookups = JoinSet::new();
        for name in names {
            if !looked_up.contains_key(&name) {
                looked_up.insert(name.clone(), Instant::now());
                lookups.spawn_local(async move {
                    (timeout(LOOKUP_TIMEOUT, look_up_on_host(&name)).await, name)
                });
            }
        }
        for (found, name) in lookups.join_all().await {
            for address in found.ok().and_then(Result::ok).unwrap_or_default() {
                policy.record_lookup(&name, address);
            }
        }
    }
}
