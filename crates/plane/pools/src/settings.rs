//! The server settings that the pool service uses.

use std::fmt;

use prism_pki::Pin;

/// Settings of the pool service.
pub struct PoolSettings {
    /// Whether providers may run programs on this server.
    pub allow_plain: bool,
    /// The address at which nodes join this server, if they can.
    pub address: Option<String>,
    /// Returns the pin of the cluster's root certificate, which a rotation changes.
    pub pin: Box<dyn Fn() -> Option<Pin> + Send + Sync>,
}

impl fmt::Debug for PoolSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PoolSettings")
            .field("allow_plain", &self.allow_plain)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}
