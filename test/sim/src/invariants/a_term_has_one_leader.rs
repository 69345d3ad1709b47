//! A term has at most one leader.

use std::collections::BTreeMap;

use super::CheckResult;
use crate::log::ServerId;

/// The leader of each term.
#[derive(Debug, Default)]
pub struct Leaders(BTreeMap<u64, ServerId>);

impl Leaders {
    /// Records that `server` leads `term`. Fails if another server led it.
    pub fn record_leader(&mut self, term: u64, server: ServerId) -> CheckResult {
        match self.0.insert(term, server) {
            Some(other) if other != server => {
                Err(format!("servers {other} and {server} lead term {term}"))
            }
            _ => Ok(()),
        }
    }
}
