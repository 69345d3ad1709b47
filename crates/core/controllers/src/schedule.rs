//! Decides whether a schedule's next due time runs or was missed. Each visit takes one step, whose
//! change causes the next visit.

use prism_spec::ScheduleSpec;
use prism_state::{Command, ScheduleCommand, ScheduleStep, State};
use prism_types::{Millis, MissedPolicy, ScheduleId, TimeMs};

use crate::Reconciled;

/// A run that is at most this late still starts, which covers a failover or a restart.
const LATE_MAX: Millis = Millis(60_000);
/// A longer series of missed times gets one entry, which bounds the work after an outage.
const MISSED_ENTRIES_MAX: usize = 10;
/// After a larger backward jump, the earlier clock is taken to have been wrong. Waiting for the
/// time to catch up could suspend the schedule for years.
const CLOCK_CORRECTION: Millis = Millis::DAY;

pub(crate) fn reconcile(state: &State, id: ScheduleId, now: TimeMs) -> Option<Reconciled> {
    let schedule = state.schedule(id)?;
    let due = schedule.next_due?;
    let step = if schedule.handled_until > now.after(CLOCK_CORRECTION) {
        ScheduleStep::Rewind
    } else if due <= now {
        step_for(&schedule.timing, due, now)
    } else {
        return Some(Reconciled {
            commands: Vec::new(),
            wake_at: Some(due),
        });
    };
    Some(Reconciled {
        commands: vec![Command::Schedule(ScheduleCommand::Advance {
            id,
            due,
            step,
        })],
        wake_at: None,
    })
}

fn step_for(timing: &ScheduleSpec, due: TimeMs, now: TimeMs) -> ScheduleStep {
    let next = |time: &TimeMs| timing.next_after(*time).filter(|next| *next <= now);
    let later = std::iter::successors(next(&due), next)
        .take(MISSED_ENTRIES_MAX)
        .count();
    match later {
        0 if now <= due.after(LATE_MAX) || timing.missed == MissedPolicy::RunOnce => {
            ScheduleStep::Start
        }
        // The latest due time is left for the next visit, because it may still run.
        MISSED_ENTRIES_MAX => ScheduleStep::Miss {
            through: timing
                .latest_until(now)
                .and_then(|latest| timing.latest_until(latest.stepped(-1))),
        },
        _ => ScheduleStep::Miss { through: None },
    }
}
