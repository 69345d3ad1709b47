//! The fake node's records of model calls.

use std::cmp::Reverse;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use prism_protocol::NodeError;
use prism_types::model::{CallList, CallQuery, ModelCall};
use prism_types::{Reason, Rejection, TimeMs};

/// The records that a test has added.
#[derive(Debug, Default)]
pub struct FakeModelCalls {
    /// The calls, in any order.
    pub records: Mutex<Vec<ModelCall>>,
    /// The time up to which records were deleted.
    pub deleted_until: Mutex<Option<TimeMs>>,
    /// Whether listing fails.
    pub fails: AtomicBool,
}

impl FakeModelCalls {
    /// Filters by work, ID and cursor. It ignores namespaces, which the gateway must check anyway.
    pub(super) fn list(&self, query: &CallQuery) -> Result<CallList, NodeError> {
        if self.fails.load(Ordering::Relaxed) {
            return Err(Rejection::new(Reason::Internal, "the disk failed"));
        }
        let mut calls = self.records.lock().unwrap().clone();
        calls.retain(|it| {
            query.work.is_none_or(|work| work == it.work)
                && query.id.is_none_or(|id| id == it.id)
                && query
                    .before
                    .is_none_or(|before| (it.started, it.id) < before)
        });
        calls.sort_by_key(|it| Reverse((it.started, it.id)));
        calls.truncate(query.limit as usize);
        Ok(CallList {
            calls,
            deleted_until: *self.deleted_until.lock().unwrap(),
        })
    }
}
