//! Lets a workload call routes and published ports at its own node's public address.

use std::net::SocketAddr;
use std::path::PathBuf;

use prism_runtime::listener_list;
use prism_types::{Name, is_private};
use serde::{Deserialize, Serialize};

/// Identifies the listeners of the node's service proxy that count as public destinations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IngressAccess {
    /// The path of the proxy's [`listener_list`].
    pub list: PathBuf,
    /// The workload's namespace.
    pub namespace: Name,
}

impl IngressAccess {
    /// Reads the list each time, because routes and ports change while the workload runs.
    pub(crate) fn admits(&self, to: SocketAddr) -> bool {
        !is_private(to.ip())
            && std::fs::read_to_string(&self.list).is_ok_and(|list| listener_list::admits(&list, &self.namespace, to))
            // The policy also blocks the node's IPv6 neighbours, which must stay blocked.
            && if_addrs::get_if_addrs().is_ok_and(|all| all.iter().any(|own| own.ip() == to.ip()))
    }
}
