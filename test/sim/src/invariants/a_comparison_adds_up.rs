//! Invariant: a correct worker's reconciliation replies match its earlier summary, whatever happened to it in between.

use std::collections::BTreeSet;

use prism_protocol::resume::{Mismatch, SyncItem};

use super::Held;

/// A worker's answer was settled.
pub fn settled(known: &Result<BTreeSet<SyncItem>, Mismatch>) -> Held {
    match known {
        Ok(_) => Ok(()),
        Err(why) => Err(format!("an honest answer is refused: {why}")),
    }
}
