//! Finds a local run by name or ID.

use std::sync::OnceLock;

use prism_types::Name;

use crate::directory::RunDir;

/// This command's namespace. If unset, a name matches runs in any namespace, as on a server.
static NAMESPACE: OnceLock<Name> = OnceLock::new();

/// Restricts names, groups and listings to one namespace for the rest of the command.
pub fn set_namespace(namespace: &Name) {
    NAMESPACE.get_or_init(|| namespace.clone());
}

impl RunDir {
    /// Returns the run directories in the command's namespace.
    pub fn of_namespace() -> impl Iterator<Item = Self> {
        Self::all().into_iter().filter(Self::is_in_namespace)
    }

    pub(crate) fn is_in_namespace(&self) -> bool {
        let is_in = |namespace: &Name| {
            self.view()
                .is_none_or(|view| view["namespace"] == namespace.as_str())
        };
        NAMESPACE.get().is_none_or(is_in)
    }

    /// Finds the directory of the job with this ID, or of the newest job with this name, as a server resolves names.
    pub fn of_job(job: &str) -> Option<Self> {
        let all = Self::all_of_job(job);
        // A sweep that is extended counts as new.
        let sweep = all.first().filter(|last| last.sweep().is_some()).cloned();
        let used = |run_dir: &Self| match run_dir.is_pipeline() {
            true => run_dir.last_use(job).map(|(id, _)| id),
            false => run_dir.job_id(job),
        };
        sweep.or_else(|| all.into_iter().max_by_key(used))
    }

    /// Finds the directories of all jobs with this name or ID, most recently run first.
    pub fn all_of_job(job: &str) -> Vec<Self> {
        let matching = Self::all().into_iter().filter_map(|run_dir| {
            let (id, name) = match run_dir.has_earlier_job(job) {
                true if run_dir.has_earlier_run(job) => return None,
                true => (job.to_owned(), String::new()),
                false if run_dir.has_stage(job) => (String::new(), job.to_owned()),
                false if run_dir.is_pipeline() => return None,
                false => run_dir.job()?,
            };
            // A failed run resumes under its original ID, so IDs do not show which job ran last.
            let ran_at = run_dir
                .dir
                .join("job")
                .metadata()
                .and_then(|job| job.modified());
            (job == id || job == name && run_dir.is_in_namespace())
                .then_some((ran_at.ok(), run_dir))
        });
        let mut matching: Vec<_> = matching.collect();
        matching.sort_by_key(|(ran_at, _)| *ran_at);
        matching
            .into_iter()
            .rev()
            .map(|(_, run_dir)| run_dir)
            .collect()
    }
}
