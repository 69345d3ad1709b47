//! The names in [`crate::DriverOffer::missing_features`]. They are strings so that a server can
//! read the status of a newer node.

/// Enforcing `network` rules.
pub const NETWORK_RULES: &str = "network-rules";
/// Joining the service network, which also carries published ports and routes.
pub const SERVICE_NETWORK: &str = "service-network";
/// Joining a network of the host other than `default`.
pub const NAMED_NETWORKS: &str = "named-networks";
/// Sharing the host's directories with a guest.
pub const SHARED_DIRECTORIES: &str = "shared-directories";
/// Limiting a guest to part of a CPU.
pub const FRACTIONAL_CPUS: &str = "fractional-cpus";
/// Keeping the files that an instance writes outside volumes on disk, so that they outlast a stop.
pub const FILES_ON_DISK: &str = "files-on-disk";
/// Killing only work that is above its memory reservation when the node runs out of memory.
pub const MEMORY_GUARD: &str = "memory-guard";
