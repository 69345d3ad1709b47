//! Paces the commands that move idle records out of memory.

use prism_state::{CoolingPolicy, State};
use prism_types::{Millis, TimeMs};

/// The pause between batches, so that records that become due one by one share a commit.
const BATCH_PAUSE: Millis = Millis(1_000);

#[derive(Debug, Default)]
pub(super) struct CoolingTimer {
    /// The monotonic time before which no batch starts.
    paused_until: TimeMs,
}

impl CoolingTimer {
    /// The time until the next batch, or `None` if no record is idle.
    pub(super) fn wait(
        &self,
        state: &State,
        policy: CoolingPolicy,
        now: TimeMs,
        steady: TimeMs,
    ) -> Option<Millis> {
        let due = state.next_cooling(policy)?;
        Some(due.since(now).max(self.paused_until.since(steady)))
    }

    /// Starts the pause after a batch, unless that batch has left records that are due.
    pub(super) fn finish_batch(&mut self, outcome: BatchOutcome, after: Millis, steady: TimeMs) {
        self.paused_until = steady.after(match outcome {
            BatchOutcome::MoreDue => Millis(0),
            BatchOutcome::Done => BATCH_PAUSE.min(after),
            BatchOutcome::NoProgress => BATCH_PAUSE,
        });
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum BatchOutcome {
    MoreDue,
    Done,
    NoProgress,
}
