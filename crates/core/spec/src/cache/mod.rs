//! Cache keys of pipeline stages: decides from two specs which results carry over, and names what
//! differs. A wrong hit is a wrong result, so a field counts unless it is known to be a limit.

mod key;
mod parts;
mod position;
mod reason;
mod tasks;

pub use key::{StageKey, changed_files};
pub use parts::KeyParts;
pub use position::HiddenPosition;
pub use reason::{CauseKind, RunCause, StageReason};
pub use tasks::TaskKeys;

use prism_types::Digest;
use serde::Serialize;

/// Hashes the JSON form of a value, which keeps the boundaries between its texts.
fn hash(value: &impl Serialize) -> Digest {
    Digest::of(&serde_json::to_vec(value).expect("the maps of a spec have text keys"))
}
