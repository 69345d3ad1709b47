//! Lets the retention policy continue behind the exempt jobs that it has already examined.

use std::collections::BTreeMap;

use prism_types::{JobId, Name, TimeMs};

use super::Footprints;
use crate::{Job, State};

/// The namespaces in which the retention policy stopped among exempt jobs. The default starts at the
/// earliest finished job of each. See [`State::advance_expiry`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpiryCursor(pub(crate) BTreeMap<Name, SkippedJobs>);

/// The earliest finished jobs of a namespace, which are all exempt and so count against no limit. If one
/// of them is removed meanwhile, the namespace keeps more jobs until the next pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SkippedJobs {
    pub last: Option<(TimeMs, JobId)>,
    pub jobs: usize,
    /// The jobs that are exempt as failed members of a group.
    pub failures: usize,
    own_bytes: u64,
    files: BTreeMap<String, u64>,
}

impl SkippedJobs {
    pub fn add(&mut self, state: &State, entry: (TimeMs, JobId), job: &Job) {
        self.last = Some(entry);
        self.jobs += 1;
        self.own_bytes += state.finished_job_size(job.id());
        let files = Footprints::contents(&job.spec).into_iter();
        (self.files).extend(files.map(|(sha, size)| (sha.to_owned(), size)));
    }

    /// The size of the jobs, counting each file once.
    pub fn bytes(&self) -> u64 {
        self.own_bytes + self.files.values().sum::<u64>()
    }
}
