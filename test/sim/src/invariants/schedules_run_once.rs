//! Invariant: a schedule accounts for every due time, starts at most one job for each, and runs
//! jobs concurrently only if its policy allows that.

use std::collections::BTreeSet;

use prism_state::{
    ClusterCommand, Command, JobCommand, ScheduleCommand, ScheduleRecord, ScheduleStep, State,
};
use prism_types::{OverlapPolicy, TimeMs};

use super::CheckResult;
use crate::instances::SCHEDULE_PERIOD;
use crate::sim::Sim;

/// Checks the state after a command.
pub fn holds(sim: &mut Sim, state: &State, command: &Command, now: TimeMs) -> CheckResult {
    let Some(schedule) = state.schedules().next() else {
        return Ok(());
    };
    match command {
        Command::Schedule(ScheduleCommand::Advance { due, step, .. })
            if *step != ScheduleStep::Rewind =>
        {
            check_step(schedule, *due, now)?;
        }
        Command::Cluster(ClusterCommand::TakeOver)
            if schedule.next_due.is_some_and(|due| due <= now) =>
        {
            sim.sometimes("a leader took over an overdue schedule");
        }
        Command::Cluster(ClusterCommand::TakeOver) | Command::Job(JobCommand::Assign(_)) => {}
        _ => return Ok(()),
    }
    let jobs = Vec::from_iter(state.jobs().filter(|job| job.spec().name == schedule.name));
    if jobs.len() as u64 != schedule.submitted {
        return Err(format!("{} jobs exist for {schedule:?}", jobs.len()));
    }
    if jobs.iter().any(|job| !job.record().waiting_for.is_empty()) {
        sim.sometimes("a scheduled job waited for an earlier one");
    }
    let running = jobs.iter().filter(|job| job.counts().placed() > 0).count();
    if running > 1 && schedule.timing.overlap != OverlapPolicy::Allow {
        return Err(format!("{running} jobs run at once for {schedule:?}"));
    }
    Ok(())
}

fn check_step(schedule: &ScheduleRecord, due: TimeMs, now: TimeMs) -> CheckResult {
    let runs = || schedule.runs.iter().filter(|run| !run.manual);
    let entry = runs().rfind(|run| run.due == due);
    let next = entry.map(|run| run.through.unwrap_or(due).after(SCHEDULE_PERIOD));
    if due > now || next != schedule.next_due {
        return Err(format!(
            "the step for {due:?} at {now:?} is early or leaves a gap: {schedule:?}"
        ));
    }
    let mut started = BTreeSet::new();
    match runs().find(|run| run.job.is_some() && !started.insert(run.due)) {
        Some(run) => Err(format!("{run:?} repeats a due time of {schedule:?}")),
        None => Ok(()),
    }
}
