//! Sums up the active and the failing jobs for the overview, without reading the other jobs.

use std::ops::ControlFlow;

use prism_api::{Op, OverviewJob, OverviewJobs, TaskCounts};
use prism_control::JobScan;
use prism_state::{Job, JobFilter, JobSummary, ScanOrder, State, Visibility};
use prism_types::{TaskState, TimeMs};

use crate::app::App;
use crate::handler::api_request::ApiRequest;
use crate::routes::jobs;

const NEWEST_JOBS: usize = 5;

/// Adds up jobs, and keeps the newest that the caller may read.
struct JobTally {
    summary: OverviewJobs,
    visibility: Visibility,
    reads_jobs: bool,
    reads_sweeps: bool,
}

impl JobTally {
    fn new(request: &ApiRequest) -> Self {
        Self {
            summary: OverviewJobs {
                total: 0,
                tasks: jobs::no_tasks(),
                newest: Vec::new(),
            },
            visibility: request.visibility(),
            reads_jobs: request.may_call(Op::JobGet),
            reads_sweeps: request.may_call(Op::SweepGet),
        }
    }

    fn add(&mut self, job: JobSummary, counts: TaskCounts) {
        let summary = &mut self.summary;
        summary.total += 1;
        summary.tasks = jobs::add(&summary.tasks, &counts);
        let is_readable = match job.is_sweep {
            true => self.reads_sweeps,
            false => self.reads_jobs,
        };
        let place = summary.newest.partition_point(|it| it.id > job.id);
        if is_readable && place < NEWEST_JOBS {
            let row = OverviewJob {
                id: job.id,
                name: job.name,
                namespace: job.namespace,
                sweep: job.is_sweep,
                status: job.state,
                counts,
            };
            summary.newest.insert(place, row);
            summary.newest.truncate(NEWEST_JOBS);
        }
    }

    fn add_active(&mut self, state: &State, includes: fn(&Job) -> bool) {
        for job in state.active_jobs().rev().filter(|job| includes(job)) {
            if self.visibility.searches(&job.spec().namespace) {
                self.add(JobSummary::of(job), jobs::counts(job.counts()));
            }
        }
    }
}

/// The jobs that have not finished.
pub(super) fn active(state: &State, request: &ApiRequest) -> OverviewJobs {
    let mut tally = JobTally::new(request);
    tally.add_active(state, |_| true);
    tally.summary
}

/// The jobs with failed tasks that are active, or finished at `since` or later.
pub(super) async fn failing(app: &App, request: &ApiRequest, since: TimeMs) -> OverviewJobs {
    let filter = JobFilter {
        visibility: request.visibility(),
        has_failures: Some(true),
        finished: Some(since.0..u64::MAX),
        ..JobFilter::default()
    };
    let mut finished = JobScan::new(&filter, ScanOrder::Descending, None);
    let mut tally = JobTally::new(request);
    let scan = app.control.scan(|state, budget| {
        finished
            .page(state, budget, |job, budget| {
                // The index has all counts only if every task has failed.
                let counts = match job.failed == job.tasks {
                    true => Some(TaskCounts {
                        total: job.tasks.into(),
                        failed: job.failed.into(),
                        ..jobs::no_tasks()
                    }),
                    false => {
                        budget.count_record();
                        state.job(job.id).map(|it| jobs::counts(it.counts()))
                    }
                };
                if let Some(counts) = counts {
                    tally.add(job, counts);
                }
                ControlFlow::Continue(())
            })
            .map_break(|()| tally.add_active(state, |job| job.counts().of(TaskState::Failed) > 0))
    });
    scan.await;
    tally.summary
}

/// Returns the number of visible jobs, and of those that are active.
pub(super) fn count(state: &State, visibility: Visibility, is_sweep: Option<bool>) -> (u64, u64) {
    let filter = JobFilter {
        visibility,
        is_sweep,
        ..JobFilter::default()
    };
    let counts = state.job_counts(&filter).unwrap_or_default();
    let active = counts.iter().filter(|(state, _)| !state.is_final());
    (counts.values().sum(), active.map(|(_, count)| count).sum())
}
