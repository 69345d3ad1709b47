//! Schedules, which submit a job at each due time.

pub(crate) mod decide;
pub(crate) mod record;
