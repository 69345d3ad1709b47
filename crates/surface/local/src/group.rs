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

/// Of the files that keep it.
pub(crate) const EXTENSION: &str = "after";

/// A group that a run is to follow.
#[derive(Debug)]
pub struct Group {
    /// Those of its jobs that count, each with its directory.
    pub counted: Vec<(Value, RunDir)>,
    history: GroupHistory,
    /// Later than all of the group, whatever the clock says.
    this_try: JobId,
    file: PathBuf,
}

impl Group {
    /// `None` if no job of it ran here.
    pub fn followed_by(spec: &JobSpec, name: &str) -> Option<Self> {
        let mut jobs: Vec<(JobView, Value, RunDir)> = Vec::new();
        for home in RunDir::of_namespace() {
            let views = home.earlier_views().into_iter().chain(home.view());
            let views = views
                .filter(|view| view["group"] == name)
                .map(|view| home.interrupted_as_cancelled(view));
            jobs.extend(views.filter_map(|view| Some((typed(&view).ok()?, view, home.clone()))));
        }
        jobs.sort_by_key(|(job, ..)| job.id);
        let this_try = JobId::new(now().0.max(jobs.last()?.0.id.0.unix_ms()), u128::MAX);
        jobs.retain(|(job, ..)| !spec.is_own_in(name, &job.name));

        let digest = crate::digest::hex_digest(&format!("{}/{}/{name}", spec.namespace, spec.name));
        let file = RunDir::of(&digest).ok()?.dir.with_extension(EXTENSION);
        // Without it all of the group counts.
        let kept = std::fs::read(&file).unwrap_or_default();
        let history: GroupHistory = serde_json::from_slice(&kept).unwrap_or_default();
        let members = jobs.iter().map(|(job, ..)| GroupMember {
            id: job.id,
            name: &job.name,
            is_later_step: job
                .after
                .iter()
                .any(|entry| required_target(entry) == Some(spec.name.as_str())),
            state: job.status,
        });
        let ids = history.counted(&members.collect::<Vec<_>>());
        jobs.retain(|(job, ..)| ids.binary_search(&job.id).is_ok());
        Some(Self {
            counted: jobs.into_iter().map(|(_, view, at)| (view, at)).collect(),
            history,
            this_try,
            file,
        })
    }

    /// Keeps that the run was refused for a failure.
    pub fn note_refused(mut self) -> Result<(), LocalError> {
        self.history.tries.insert(0, self.this_try);
        self.save()
    }

    /// Keeps that it runs.
    pub fn note_followed(mut self) -> Result<(), LocalError> {
        // `followed_by` has already parsed each of these views.
        let ids = self.counted.iter().map(|(view, _)| typed(&view["id"]));
        self.history = GroupHistory {
            ran: Some(self.this_try),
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

/// The field of an interrupted run's view that has the words after `prismctl run`.
pub const INTERRUPTED: &str = "interrupted";

impl RunDir {
    /// A view of a job here. One that was interrupted counts as cancelled: nothing may ever go on with it.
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
