//! Decides the commands on schedules.

pub(crate) mod schedule;
pub(crate) mod schedule_run;
