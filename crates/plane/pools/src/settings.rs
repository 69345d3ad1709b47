//! The server settings that the pool service uses.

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

prism_types::opaque_debug!(PoolSettings, allow_plain, address);
