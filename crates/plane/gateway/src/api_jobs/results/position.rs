//! The resume position of a result stream, encoded as an event id. Each pass sends, in index order,
//! the results recorded between two store revisions, so a few numbers are enough for any later
//! leader to resume.

use std::fmt;

use prism_types::JobId;

#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) job: JobId,
    /// When the cluster was restored, which begins its revisions anew.
    pub(super) restored: u64,
    /// All was told that is recorded up to this revision.
    pub(super) told: u64,
    /// The same up to this one, of the tasks before `next`.
    pub(super) until: u64,
    pub(super) next: u32,
    /// When the job ended, if that was before this pass began; else 0.
    pub(super) finished: u64,
}

impl Position {
    /// `next` of the last event.
    pub(super) const END: u32 = u32::MAX;

    pub(super) fn parse(text: &str) -> Option<Self> {
        let [job, restored, told, until, next, finished] =
            Vec::from_iter(text.split('.')).try_into().ok()?;
        Some(Self {
            job: job.parse().ok()?,
            restored: restored.parse().ok()?,
            told: told.parse().ok()?,
            until: until.parse().ok()?,
            next: next.parse().ok()?,
            finished: finished.parse().ok()?,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            job,
            restored,
            told,
            until,
            next,
            finished,
        } = self;
        write!(f, "{job}.{restored}.{told}.{until}.{next}.{finished}")
    }
}
