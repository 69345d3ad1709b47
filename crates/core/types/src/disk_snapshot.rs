//! Snapshots that are stored with an instance's disks.

use serde::{Deserialize, Serialize};

use crate::{Name, TimeMs};

/// A named state of an instance's disks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSnapshot {
    /// Unique among the snapshots of these disks.
    pub name: Name,
    /// Creation time.
    pub created: TimeMs,
}
