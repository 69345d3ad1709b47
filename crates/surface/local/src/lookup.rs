//! Finds a local run by name or ID.

use std::sync::OnceLock;

use prism_types::Name;

use crate::directory::RunDir;

/// The one that this command works in. Without it a name means a run of any, as on a server.
static NAMESPACE: OnceLock<Name> = OnceLock::new();

/// Has names, groups and lists mean the runs of one namespace for the rest of the command.
pub fn work_in(namespace: &Name) {
    NAMESPACE.get_or_init(|| namespace.clone());
}

impl RunDir {
    /// Those of the runs of the command's namespace.
    pub fn of_namespace() -> impl Iterator<Item = Self> {
        Self::all().into_iter().filter(Self::is_in_namespace)
    }

    fn is_in_namespace(&self) -> bool {
        let is_in = |own: &Name| {
            self.view()
                .is_none_or(|view| view["namespace"] == own.as_str())
        };
        NAMESPACE.get().is_none_or(is_in)
    }

    /// That of the job of this id, or of the newest of this name, as a server takes names.
    pub fn of_job(job: &str) -> Option<Self> {
        let all = Self::all_of_job(job);
        // A sweep that is extended counts as new.
        let sweep = all.first().filter(|last| last.sweep().is_some()).cloned();
        sweep.or_else(|| all.into_iter().max_by_key(Self::job))
    }

    /// Those of all, the one that ran last first.
    pub fn all_of_job(job: &str) -> Vec<Self> {
        let named = Self::all().into_iter().filter_map(|home| {
            let (id, name) = match home.has_earlier_job(job) {
                true => (job.to_owned(), String::new()),
                false => home.job()?,
            };
            // One that failed is gone on with under its first id, so ids do not say which ran last.
            let ran = home
                .dir
                .join("job")
                .metadata()
                .and_then(|job| job.modified());
            (job == id || job == name && home.is_in_namespace()).then_some((ran.ok(), home))
        });
        let mut named: Vec<_> = named.collect();
        named.sort_by_key(|(ran, _)| *ran);
        named.into_iter().rev().map(|(_, home)| home).collect()
    }
}
