//! How the versions of an agent type reach its agents.

use serde::{Deserialize, Serialize};

crate::named_enum! {
    /// Which existing agents move to a new version of their type.
    UpgradePolicy {
        /// Agents without a process move at once, and the others when they next wait.
        Waiting = "waiting",
        /// Agents keep their version.
        Pinned = "pinned",
    }
}
