//! Tracks which results a response has already sent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prism_state::{BLOCK, TaskView};
use prism_types::TaskState;

/// Which tasks were told. One that did not complete may be retried, and is told again at its next end.
#[derive(Default)]
pub(super) struct ReportedTasks {
    /// By block: the state and attempt that each task was told with.
    open: BTreeMap<u32, Vec<Option<(TaskState, u32)>>>,
    closed: BTreeSet<u32>,
    /// Time spent on the errors of tasks that are tried again.
    pub(super) looked_up: Duration,
}

impl ReportedTasks {
    pub(super) fn has(&self, task: &TaskView) -> bool {
        let (block, at) = (task.index / BLOCK, (task.index % BLOCK) as usize);
        let known = self.open.get(&block).and_then(|told| told[at]);
        self.is_whole(block) || known == Some((task.state, task.attempt))
    }

    /// Whether it was not told so before.
    pub(super) fn add(&mut self, task: &TaskView) -> bool {
        if self.has(task) {
            return false;
        }
        let (block, at) = (task.index / BLOCK, (task.index % BLOCK) as usize);
        let told = self
            .open
            .entry(block)
            .or_insert_with(|| vec![None; BLOCK as usize]);
        told[at] = Some((task.state, task.attempt));
        true
    }

    /// A block is not looked at again.
    pub(super) fn close(&mut self, block: u32) {
        self.open.remove(&block);
        self.closed.insert(block);
    }

    pub(super) fn is_whole(&self, block: u32) -> bool {
        self.closed.contains(&block)
    }
}
