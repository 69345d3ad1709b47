//! Tracks a group of local runs and the jobs that ran after it. The history has its own file, because no
//! single node sees all these runs.

use std::path::PathBuf;

use prism_api::JobView;
use prism_fs::{AtomicWrite, Durability};
use prism_spec::{GroupHistory, GroupMember, JobSpec, required_target};
use prism_types::{JobId, JobState};
use serde_json::Value;

use crate::LocalError;
use crate::directory::RunDir;
use crate::directory::typed;
use crate::units::now;

/// File extension of group histories.
pub(crate) const EXTENSION: &str = "after";

/// A group that a run depends on.
#[derive(Debug)]
pub struct Group {
    /// The group's jobs that count as dependencies, each with its run directory.
    pub counted: Vec<(Value, RunDir)>,
    history: GroupHistory,
    /// An ID for this attempt that sorts after every job in the group, even if the clock moved back.
    attempt_id: JobId,
    file: PathBuf,
}

impl Group {
    /// Loads the group `name` as a dependency of `spec`. Returns `None` if none of its jobs ran locally.
    pub fn load(spec: &JobSpec, name: &str) -> Option<Self> {
        let mut jobs: Vec<(JobView, Value, RunDir)> = Vec::new();
        for run_dir in RunDir::of_namespace() {
            let views = run_dir.earlier_views().into_iter().chain(run_dir.view());
            let views = views
                .filter(|view| view["group"] == name)
                .map(|view| run_dir.interrupted_as_cancelled(view));
            jobs.extend(views.filter_map(|view| Some((typed(&view).ok()?, view, run_dir.clone()))));
        }
        jobs.sort_by_key(|(job, ..)| job.id);
        let attempt_id = JobId::new(now().0.max(jobs.last()?.0.id.0.unix_ms()), u128::MAX);
        jobs.retain(|(job, ..)| !spec.has_group_and_name(name, &job.name));

        let digest = crate::digest::hex_digest(&format!("{}/{}/{name}", spec.namespace, spec.name));
        let file = RunDir::of(&digest).ok()?.dir.with_extension(EXTENSION);
        // Without a history, every job in the group counts.
        let saved = std::fs::read(&file).unwrap_or_default();
        let history: GroupHistory = serde_json::from_slice(&saved).unwrap_or_default();
        let members = jobs.iter().map(|(job, ..)| GroupMember {
            id: job.id,
            name: &job.name,
            is_downstream: job
                .after
                .iter()
                .any(|entry| required_target(entry) == Some(spec.name.as_str())),
            state: job.status,
        });
        let ids = history.select_dependencies(&members.collect::<Vec<_>>());
        jobs.retain(|(job, ..)| ids.binary_search(&job.id).is_ok());
        Some(Self {
            counted: jobs.into_iter().map(|(_, view, at)| (view, at)).collect(),
            history,
            attempt_id,
            file,
        })
    }

    /// Records that the run was rejected because a dependency failed.
    pub fn record_rejected(mut self) -> Result<(), LocalError> {
        self.history.tries.insert(0, self.attempt_id);
        self.save()
    }

    /// Records that the run started after the group's jobs.
    pub fn record_started(mut self) -> Result<(), LocalError> {
        // `load` has already parsed each of these views.
        let ids = self.counted.iter().map(|(view, _)| typed(&view["id"]));
        self.history = GroupHistory {
            ran: Some(self.attempt_id),
            after: ids.flatten().collect(),
            tries: Vec::new(),
        };
        self.save()
    }

    fn save(&self) -> Result<(), LocalError> {
        let text = serde_json::to_vec(&self.history).expect("ids are text");
        AtomicWrite::new(&self.file)
            .via_extension(&format!("{}.{EXTENSION}", std::process::id()))
            .mode(0o666)
            .durability(Durability::None)
            .write(&text)
            .map_err(|e| LocalError::file(format!("cannot write {}: {e}", self.file.display())))
    }
}

/// The field in an interrupted run's view that holds its `prismctl run` arguments.
pub const INTERRUPTED: &str = "interrupted";

impl RunDir {
    /// Marks a job's view as cancelled if the run was interrupted, because it may never be resumed.
    pub fn interrupted_as_cancelled(&self, mut view: Value) -> Value {
        if view["finished"].is_null()
            && !self.is_running()
            && !prism_daemon::still_runs(&self.data())
        {
            view["status"] = JobState::Cancelled.as_str().into();
            view["finished"] = view["created"].clone();
            view[INTERRUPTED] = self.unfinished().into();
        }
        view
    }
}
