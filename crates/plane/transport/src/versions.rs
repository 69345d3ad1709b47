//! The supported protocol versions.

/// The first release. It has no channels, named snapshots, log retention or staging.
pub(crate) const OLDEST: u16 = 3;

/// The last version that encodes everything with postcard.
pub(crate) const STAGING: u16 = 9;

/// The first version with named fields. A new field needs no new version, but a new variant does.
pub(crate) const NAMED: u16 = 10;

/// Every supported version, oldest first. No release negotiates a version in between.
pub const PROTOCOL_VERSIONS: [u16; 3] = [OLDEST, STAGING, NAMED];

/// The range that the handshake announces.
pub const OURS: (u16, u16) = (OLDEST, NAMED);
