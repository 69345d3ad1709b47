//! Visits the jobs that match a filter, one page of a scan at a time.

use std::ops::{Bound, ControlFlow};

use prism_state::{JobFilter, JobSummary, ScanOrder, State};
use prism_types::JobId;

use crate::ScanBudget;

/// The position of a [`crate::Control::scan`] over jobs in ID order.
#[derive(Debug)]
pub struct JobScan<'a> {
    filter: &'a JobFilter,
    order: ScanOrder,
    after: Option<JobId>,
    candidates_left: u64,
    is_cut_short: bool,
}

impl<'a> JobScan<'a> {
    /// Starts after the job `after`, or at one end.
    pub fn new(filter: &'a JobFilter, order: ScanOrder, after: Option<JobId>) -> Self {
        Self {
            filter,
            order,
            after,
            candidates_left: u64::MAX,
            is_cut_short: false,
        }
    }

    /// Ends the scan after it has examined this many jobs.
    #[must_use]
    pub fn at_most(mut self, candidates: u64) -> Self {
        self.candidates_left = candidates;
        self
    }

    /// The last job examined, if the limit of [`Self::at_most`] left others unexamined.
    pub fn stopped_at(&self) -> Option<JobId> {
        self.after.filter(|_| self.is_cut_short)
    }

    /// Passes the next matches to `visit`. Breaks at the end of the jobs, or when `visit` does.
    pub fn page(
        &mut self,
        state: &State,
        budget: &mut ScanBudget,
        mut visit: impl FnMut(JobSummary, &mut ScanBudget) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let cursor = self.after.map_or(Bound::Unbounded, Bound::Excluded);
        let ids = match self.order {
            ScanOrder::Ascending => (cursor, Bound::Unbounded),
            ScanOrder::Descending => (Bound::Unbounded, cursor),
        };
        // The index that is read may not be that of the label or owner.
        let may_decode = !self.filter.labels.is_empty() || self.filter.owner.is_some();
        let mut candidates = state.job_candidates(self.filter, ids);
        while !budget.is_spent() {
            let next = match self.order {
                ScanOrder::Ascending => candidates.next(),
                ScanOrder::Descending => candidates.next_back(),
            };
            let Some((job, is_match)) = next else {
                return ControlFlow::Break(());
            };
            if self.candidates_left == 0 {
                self.is_cut_short = true;
                return ControlFlow::Break(());
            }
            self.candidates_left -= 1;
            self.after = Some(job.id);
            match may_decode {
                true => budget.count_record(),
                false => budget.count_entry(),
            }
            if is_match {
                visit(job, budget)?;
            }
        }
        ControlFlow::Continue(())
    }
}
