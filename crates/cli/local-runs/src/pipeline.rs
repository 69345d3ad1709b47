//! The directory of a local pipeline. All runs of one file share it, because its node holds the cache.
//!
//! The latest run takes the place of the directory's job. Earlier runs and the jobs of all stages are
//! stored like earlier jobs.

use std::collections::BTreeSet;
use std::path::Path;

use prism_types::Name;
use serde_json::Value;

use crate::LocalError;
use crate::directory::RunDir;

/// The file that marks a pipeline's directory. It lists the names that its stages have had.
const STAGES_FILE: &str = "stages";
/// The number of runs that remain in a directory that has outgrown the limit of all finished runs.
const RUNS_KEPT: usize = 3;

/// Whether a saved view is that of a pipeline's run, as opposed to a job.
pub(crate) fn is_run(view: &Value) -> bool {
    view["stages"].is_array()
}

fn id_of(view: &Value) -> Option<String> {
    view["id"].as_str().map(str::to_owned)
}

fn stage_jobs(run: &Value) -> impl Iterator<Item = &str> {
    let stages = run["stages"].as_array().into_iter().flatten();
    stages.filter_map(|stage| stage["job"].as_str())
}

/// The IDs of the runs that retention removes, and of the jobs that only they use.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SurplusRuns {
    /// The runs, newest first.
    pub runs: Vec<String>,
    /// Their jobs.
    pub jobs: BTreeSet<String>,
}

impl SurplusRuns {
    /// Selects from `runs`, which are newest first. The newest completed run stays, because it fills the cache.
    fn among(runs: &[Value]) -> Self {
        let completed = runs.iter().position(|run| run["status"] == "COMPLETED");
        let (mut surplus, mut used) = (Self::default(), BTreeSet::new());
        for (position, run) in runs.iter().enumerate() {
            if position < RUNS_KEPT || Some(position) == completed {
                used.extend(stage_jobs(run));
            } else {
                surplus.runs.extend(id_of(run));
                surplus.jobs.extend(stage_jobs(run).map(str::to_owned));
            }
        }
        surplus.jobs.retain(|job| !used.contains(job.as_str()));
        surplus
    }
}

impl RunDir {
    /// Returns the directory of the pipeline that `file` defines, without creating it.
    ///
    /// # Errors
    /// See [`RunDir::of`].
    pub fn for_pipeline(namespace: &Name, name: &Name, file: &Path) -> Result<Self, LocalError> {
        let identity = format!("pipeline {namespace}/{name} {}", file.display());
        Self::of(&crate::digest::hex_digest(&identity))
    }

    /// Finds the directory of the run with this ID, or of the newest run with this name.
    pub fn of_pipeline(run: &str) -> Option<Self> {
        let has_run = |run_dir: &Self| {
            run_dir
                .job()
                .is_some_and(|(id, name)| id == run || name == run && run_dir.is_in_namespace())
                || run_dir.has_earlier_run(run)
        };
        let pipelines = Self::all().into_iter().filter(Self::is_pipeline);
        pipelines.filter(has_run).max_by_key(Self::job)
    }

    /// Whether this directory holds a pipeline.
    pub fn is_pipeline(&self) -> bool {
        self.dir.join(STAGES_FILE).exists()
    }

    /// Marks this as a pipeline's directory, in which [`RunDir::of_job`] finds these stages.
    ///
    /// # Errors
    /// Fails if the directory is not writable.
    pub fn record_stages(&self, names: &[&Name]) -> Result<(), LocalError> {
        let known = self.stage_names();
        let mut all = BTreeSet::from_iter(known.lines());
        let count = all.len();
        all.extend(names.iter().map(|name| name.as_str()));
        if all.len() == count {
            return Ok(());
        }
        let text = Vec::from_iter(all).join("\n");
        crate::dirs::create_private(&self.dir)
            .and_then(|()| std::fs::write(self.dir.join(STAGES_FILE), text))
            .map_err(|e| self.fail("prepare", &e))
    }

    fn stage_names(&self) -> String {
        std::fs::read_to_string(self.dir.join(STAGES_FILE)).unwrap_or_default()
    }

    pub(crate) fn has_earlier_run(&self, id: &str) -> bool {
        self.has_earlier_job(id) && self.view_of(id).is_some_and(|view| is_run(&view))
    }

    /// Whether a stage with this name has a job. The saved views of an active run lag behind its node.
    pub(crate) fn has_stage(&self, name: &str) -> bool {
        self.stage_names().lines().any(|stage| stage == name)
            && (self.is_running() || self.stage_view(name).is_some())
    }

    /// The saved view of the job that a stage had last. After an edit was undone, that is an older job
    /// from the cache.
    pub(crate) fn stage_view(&self, name: &str) -> Option<Value> {
        self.last_use(name).map(|(_, job)| job)
    }

    /// Returns the ID of the newest job with this name or run that used one, and that job's view.
    /// IDs of both kinds are ordered by time.
    pub(crate) fn last_use(&self, name: &str) -> Option<(String, Value)> {
        let runs = self.pipeline_runs();
        let jobs = self.earlier_views().into_iter();
        let uses = jobs.filter(|job| job["name"] == name).filter_map(|job| {
            let id = id_of(&job)?;
            let run = runs.iter().find(|run| stage_jobs(run).any(|it| it == id));
            Some((run.and_then(id_of).unwrap_or_default().max(id), job))
        });
        uses.max_by(|a, b| a.0.cmp(&b.0))
    }

    /// The saved views of the pipeline's runs, newest first.
    pub fn pipeline_runs(&self) -> Vec<Value> {
        let mut runs = Vec::from_iter(self.saved_views().chain(self.view()).filter(is_run));
        runs.sort_by_cached_key(|run| std::cmp::Reverse(id_of(run)));
        runs
    }

    /// The earlier runs to remove. Retention cannot remove them with the directory while it is the newest.
    pub fn surplus_runs(&self) -> SurplusRuns {
        match self.is_over_limit() {
            true => SurplusRuns::among(&self.pipeline_runs()),
            false => SurplusRuns::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(id: &str, status: &str, jobs: &[&str]) -> Value {
        let stages = Vec::from_iter(jobs.iter().map(|job| json!({"name": "fit", "job": job})));
        json!({"id": id, "name": "p", "status": status, "stages": stages})
    }

    /// A directory with the runs `r1` and `r2`, each with a job of the stage `fit`.
    fn two_runs(root: &Path) -> RunDir {
        let run_dir = RunDir::under(root.to_owned(), "aaaa");
        run_dir.record_stages(&[&"fit".parse().unwrap()]).unwrap();
        for (id, job) in [("r1", "j1"), ("r2", "j2")] {
            run_dir.record_job(&"p".parse().unwrap(), id);
            run_dir.save_view(&run(id, "COMPLETED", &[job]));
            run_dir.save_stage_view(&json!({"id": job, "name": "fit"}));
        }
        run_dir
    }

    #[test]
    fn runs_and_jobs_are_listed_apart() {
        let root = tempfile::tempdir().unwrap();
        let run_dir = two_runs(root.path());
        let ids = |views: Vec<Value>| Vec::from_iter(views.iter().filter_map(id_of));
        assert_eq!(ids(run_dir.pipeline_runs()), ["r2", "r1"]);
        assert_eq!(run_dir.earlier_views().len(), 2);
    }

    #[test]
    fn the_name_of_a_stage_selects_its_newest_job() {
        let root = tempfile::tempdir().unwrap();
        let run_dir = two_runs(root.path());
        assert_eq!(run_dir.job_id("fit").as_deref(), Some("j2"));
        assert_eq!(run_dir.job_id("p"), None);
    }

    #[test]
    fn the_name_of_a_cached_stage_selects_the_reused_job() {
        let root = tempfile::tempdir().unwrap();
        let run_dir = two_runs(root.path());
        run_dir.record_job(&"p".parse().unwrap(), "r3");
        run_dir.save_view(&run("r3", "COMPLETED", &["j1"]));
        assert_eq!(run_dir.job_id("fit").as_deref(), Some("j1"));
    }

    #[test]
    fn forgetting_the_runs_keeps_their_jobs() {
        let root = tempfile::tempdir().unwrap();
        let run_dir = two_runs(root.path());
        run_dir.forget("r2").unwrap();
        assert_eq!(run_dir.job(), Some(("r1".to_owned(), "p".to_owned())));
        run_dir.forget("r1").unwrap();
        assert_eq!((run_dir.job(), run_dir.pipeline_runs()), (None, Vec::new()));
        assert_eq!(run_dir.earlier_views().len(), 2);
    }

    #[test]
    fn retention_keeps_the_last_success_and_the_jobs_that_newer_runs_reuse() {
        let surplus = SurplusRuns::among(&[
            run("6", "FAILED", &["a"]),
            run("5", "FAILED", &["a"]),
            run("4", "FAILED", &["a"]),
            run("3", "FAILED", &["a", "d"]),
            run("2", "COMPLETED", &["a", "c"]),
            run("1", "COMPLETED", &["a", "b"]),
        ]);
        assert_eq!(surplus.runs, ["3", "1"]);
        assert_eq!(Vec::from_iter(surplus.jobs), ["b", "d"]);
    }
}
