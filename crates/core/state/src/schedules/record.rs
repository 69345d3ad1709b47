//! Records and queries of schedules, which submit a job at recurring times, like cron. The job's
//! spec is stored under its own key, so a run rewrites only the small schedule record.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_spec::{JobSpec, ScheduleSpec};
use prism_types::{
    JobId, Name, Noun, Reason, Rejection, ScheduleId, ScheduleOutcome, TimeMs, Verb,
};
use serde::{Deserialize, Serialize};

use crate::view::not_found;
use crate::{Change, Job, OwnerRecord, ScheduleRecordChange, State, Submission, Visibility};

/// Maximum number of runs in a schedule's history.
pub const SCHEDULE_RUNS_KEPT: usize = 50;

/// A schedule, stored under `schedules/ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRecord {
    /// The id.
    pub id: ScheduleId,
    /// The namespace of the schedule and its jobs.
    pub namespace: Name,
    /// The name of the schedule and its jobs.
    pub name: Name,
    /// When the schedule submits its job.
    pub timing: ScheduleSpec,
    /// The token whose permissions the jobs run with. `None` if the schedule was not applied through the API.
    pub owner: Option<OwnerRecord>,
    /// A paused schedule has no due times.
    pub paused: bool,
    /// When it was created.
    pub created: TimeMs,
    /// When a user last changed it.
    pub updated: TimeMs,
    /// Due times up to this one have been handled. They never fire again, even if the clock is set back.
    pub handled_until: TimeMs,
    /// The next due time.
    pub next_due: Option<TimeMs>,
    /// The number of jobs submitted so far.
    pub submitted: u64,
    /// The jobs that were active at the latest submission. They may still run after their history entries are dropped.
    pub jobs: Vec<JobId>,
    /// The history, oldest first.
    pub runs: Vec<ScheduleRun>,
}

/// An entry of a schedule's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRun {
    /// The due time, or the time of a manual run.
    pub due: TimeMs,
    /// The last due time, if the entry covers a series of missed ones.
    pub through: Option<TimeMs>,
    /// Whether a user requested the run.
    pub manual: bool,
    /// The outcome of the due time or manual request.
    pub outcome: ScheduleOutcome,
    /// The submitted job.
    pub job: Option<JobId>,
    /// Why no job was submitted.
    pub message: Option<String>,
}

/// A schedule to create or update.
#[derive(Clone, Debug)]
pub struct NewSchedule {
    /// The job. A new schedule takes its id; each run gets its own id and seed.
    pub job: Submission,
    /// When the schedule submits its job.
    pub timing: ScheduleSpec,
}

/// A user's action on a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleChange {
    /// Stops submitting jobs.
    Pause,
    /// Resumes at the next due time. The caller becomes the owner if the previous owner has lost permission.
    Resume,
    /// Submits the job now.
    Run,
    /// Removes the schedule and leaves its jobs.
    Remove,
}

/// The controller's decision about a due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleStep {
    /// Submits the job, or records why not.
    Start,
    /// Records the due time as missed.
    Miss {
        /// Later due times up to this one share the entry.
        through: Option<TimeMs>,
    },
    /// Continues from the current time, after a clock that was far ahead has been corrected.
    Rewind,
}

impl State {
    /// Looks up a schedule by ID.
    pub fn schedule(&self, id: ScheduleId) -> Option<&ScheduleRecord> {
        self.schedules.get(&id)
    }

    /// All schedules, oldest first.
    pub fn schedules(&self) -> impl Iterator<Item = &ScheduleRecord> {
        self.schedules.values()
    }

    /// The schedule with this name.
    pub fn schedule_named(&self, namespace: &Name, name: &Name) -> Option<&ScheduleRecord> {
        self.schedules()
            .find(|it| it.namespace == *namespace && it.name == *name)
    }

    /// The job that a schedule submits.
    pub fn scheduled_spec(&self, id: ScheduleId) -> Option<&Arc<JobSpec>> {
        self.scheduled_specs.get(&id)
    }

    /// A schedule by id or name.
    ///
    /// # Errors
    /// When there is none, or when several visible namespaces have one of that name.
    pub fn find_schedule(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&ScheduleRecord, Rejection> {
        let by_id = text.parse().ok().and_then(|id| self.schedule(id));
        if let Some(schedule) = by_id.filter(|it| visibility.can_access(&it.namespace)) {
            return Ok(schedule);
        }
        let visible = || {
            self.schedules()
                .filter(|it| visibility.searches(&it.namespace))
        };
        let mut named = visible().filter(|it| it.name.as_str() == text);
        match (named.next(), named.next()) {
            (Some(schedule), None) => Ok(schedule),
            (Some(one), Some(other)) => Err(Rejection::new(
                Reason::Conflict,
                format!(
                    "schedule {text:?} exists in the namespaces {} and {}: select one with --namespace",
                    one.namespace, other.namespace
                ),
            )),
            (None, _) => Err(not_found(
                "schedule",
                text,
                visible().map(|it| it.name.as_str()),
            )),
        }
    }

    /// The unfinished jobs of a schedule, including retried ones, oldest first.
    pub fn active_runs(&self, schedule: &ScheduleRecord) -> Vec<&Job> {
        let mut ids: BTreeSet<JobId> = schedule.runs.iter().filter_map(|run| run.job).collect();
        ids.extend(&schedule.jobs);
        ids.into_iter()
            .filter_map(|id| self.jobs.get(&id))
            .filter(|job| !job.record.state.is_final())
            .collect()
    }

    /// Checks that a token could submit `spec` itself.
    ///
    /// # Errors
    /// When the token is revoked or expired, or its role or scope forbids the submission.
    pub fn check_submitter(
        &self,
        owner: Option<&OwnerRecord>,
        spec: &JobSpec,
        now: TimeMs,
    ) -> Result<(), Rejection> {
        let name = &spec.name;
        let advice = format!("take over the schedule with: prismctl schedule resume {name}");
        self.check_submitter_with(owner, spec, now, &advice)
    }

    /// `advice` says how to continue with another token.
    pub(crate) fn check_submitter_with(
        &self,
        owner: Option<&OwnerRecord>,
        spec: &JobSpec,
        now: TimeMs,
        advice: &str,
    ) -> Result<(), Rejection> {
        let Some(owner) = owner else { return Ok(()) };
        let (name, namespace) = (&owner.name, &spec.namespace);
        let resource_type = spec.sweep().map_or(Noun::Jobs, |_| Noun::Sweeps);
        let valid = self
            .token(owner.token)
            .filter(|token| token.expires.is_none_or(|at| at > now));
        let message = match valid {
            Some(token)
                if self.permissions(token).can_submit(Some(namespace))
                    && token.scope.allows(resource_type, Verb::Create) =>
            {
                return Ok(());
            }
            Some(_) => format!(
                "the token {name:?} may not create {resource_type} in namespace {namespace}"
            ),
            None => format!("the owner's token {name:?} is no longer valid; {advice}"),
        };
        Err(Rejection::new(Reason::Forbidden, message))
    }

    /// Checks that the cluster can store schedules.
    ///
    /// # Errors
    /// Fails if the cluster still uses the legacy data format.
    pub fn check_schedule_support(&self) -> Result<(), Rejection> {
        self.require_named_format("schedules")
    }

    pub(crate) fn put_scheduled_spec(&mut self, id: ScheduleId, spec: &Arc<JobSpec>) {
        self.index.cluster.footprints.add_scheduled(spec);
        if let Some(old) = self.scheduled_specs.insert(id, Arc::clone(spec)) {
            self.index.cluster.footprints.remove_scheduled(&old);
        }
    }

    pub(crate) fn remove_schedule(&mut self, id: ScheduleId) {
        self.schedules.remove(&id);
        if let Some(spec) = self.scheduled_specs.remove(&id) {
            self.index.cluster.footprints.remove_scheduled(&spec);
        }
    }

    /// The changes that recreate all schedules.
    pub(crate) fn schedule_changes(&self) -> impl Iterator<Item = Change> {
        let records = self
            .schedules()
            .cloned()
            .map(Box::new)
            .map(ScheduleRecordChange::Put)
            .map(Change::Schedule);
        let specs = self.scheduled_specs.iter();
        records.chain(
            specs.map(|(id, spec)| {
                Change::Schedule(ScheduleRecordChange::Spec(*id, Arc::clone(spec)))
            }),
        )
    }

    /// A schedule that lacks its record or its spec.
    pub(crate) fn incomplete_schedule(&self) -> Option<ScheduleId> {
        let mut ids = self.schedules.keys().chain(self.scheduled_specs.keys());
        ids.find(|id| self.schedules.contains_key(*id) != self.scheduled_specs.contains_key(*id))
            .copied()
    }
}
