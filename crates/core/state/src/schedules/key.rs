//! The store keys of schedules.

use prism_types::ScheduleId;

pub(crate) fn schedule(id: ScheduleId) -> String {
    format!("schedules/{id}")
}

pub(crate) fn scheduled_spec(id: ScheduleId) -> String {
    format!("scheduled/{id}")
}
