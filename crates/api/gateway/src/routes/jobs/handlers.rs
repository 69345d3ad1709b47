//! The routes of jobs, sweeps and schedules, and their state.

use std::sync::Arc;

use prism_api::JobView;
use tokio::sync::OwnedMutexGuard;

use super::{job_progress, outputs, resubmit, results, schedules, submit, sweeps, tasks};
use crate::handler::removed_views::RemovedViews;
use crate::handlers;
use crate::routes::jobs;
use crate::service::{App, Handler, LeaderService, TermState};

#[derive(Debug, Default)]
pub(crate) struct JobRoutes {
    pub(super) removed: RemovedViews<JobView>,
}

impl LeaderService for JobRoutes {
    fn handlers(&self) -> &'static [Handler] {
        HANDLERS
    }

    fn add_state(self: Arc<Self>, term: &mut TermState<'_>) {
        term.insert(self);
        term.insert(Arc::new(sweeps::SweepCaches::default()));
    }
}

impl App {
    /// Ensures that large submissions are parsed one at a time.
    pub async fn lock_submissions(&self) -> OwnedMutexGuard<()> {
        self.locks.turn(".submissions".to_owned()).await
    }
}

static HANDLERS: &[Handler] = handlers! { |app, request|
    JobProgress => job_progress::get(app, &request),
    JobList => jobs::list(app, &request),
    JobGet => jobs::get(app, &request),
    JobCancel | JobRetry | JobUpdate | JobPause | JobResume => jobs::handle_change(app, request),
    JobRemove | SweepRemove => jobs::remove(app, &request),
    JobFiles => outputs::list(app, &request),
    JobFile => outputs::get(app, &request),
    JobSubmissionGet | SweepSubmissionGet => resubmit::get(app, &request),
    JobResults => results::stream(app, &request),
    ScheduleList => schedules::list(app, &request),
    ScheduleGet => schedules::get(app, &request),
    ScheduleApply => schedules::apply(app, &request),
    SchedulePause | ScheduleResume | ScheduleRun | ScheduleRemove =>
        schedules::change(app, &request),
    JobSubmit => submit::job(app, request),
    SweepSubmit => submit::sweep(app, request),
    SweepList => sweeps::list(app, &request),
    SweepGet => sweeps::get(app, &request),
    SweepBeams => sweeps::beams(app, &request),
    SweepAnalysis => sweeps::analysis(app, &request),
    SweepResults => sweeps::results(app, &request),
    SweepCancel | SweepPause | SweepResume | SweepExtend | SweepFinish | SweepUpdate =>
        sweeps::act(app, request),
    JobTasks => tasks::list(app, &request),
};
