//! Reads many jobs or agents in pages, and releases the state between them.

use std::ops::ControlFlow;

use prism_state::State;

use crate::Control;

/// The work of one page, in index entries. It takes a few milliseconds.
const PAGE_COST: u32 = 4_096;
/// The cost of decoding a cold record.
const RECORD_COST: u32 = 16;

/// Limits how long one page of a scan holds the state.
#[derive(Debug, Default)]
pub struct ScanBudget {
    spent: u32,
}

impl ScanBudget {
    /// Counts an index entry or a resident record.
    pub fn count_entry(&mut self) {
        self.spent += 1;
    }

    /// Counts a record that may have to be read from disk.
    pub fn count_record(&mut self) {
        self.spent += RECORD_COST;
    }

    /// Whether the page must end.
    pub fn is_spent(&self) -> bool {
        self.spent >= PAGE_COST
    }
}

impl Control {
    /// Calls `page` until it breaks. Each call continues from a position that `page` keeps, and
    /// returns once its budget is spent. Rounds run between the calls, so a record can change, cool
    /// or warm meanwhile: keep an ID as the position, never an offset.
    pub async fn scan<R>(
        &self,
        mut page: impl FnMut(&State, &mut ScanBudget) -> ControlFlow<R>,
    ) -> R {
        loop {
            let flow = self.read(|state| page(state, &mut ScanBudget::default()));
            if let ControlFlow::Break(result) = flow.await {
                return result;
            }
            self.release_cold().await;
            tokio::task::yield_now().await;
        }
    }
}
