//! Generates requests for one schedule, which is due every few seconds.

use std::sync::Arc;

use prism_spec::{ScheduleSpec, Work};
use prism_state::{Command, NewSchedule, ScheduleChange, ScheduleCommand, State, Submission};
use prism_types::{JobId, Millis, MissedPolicy, OverlapPolicy};

use crate::rng::Rng;
use crate::work;

/// The time between two due times.
pub(crate) const SCHEDULE_PERIOD: Millis = Millis(5_000);
/// Above the request numbers of the job clients.
const FIRST_JOB_NUMBER: u64 = 1 << 40;

pub(super) fn command(state: &State, rng: &mut Rng, seed: u64) -> Option<Command> {
    let Some(schedule) = state.schedules().next() else {
        return create(seed);
    };
    let change = match rng.below(12) {
        0..6 if schedule.paused => ScheduleChange::Resume,
        0 => ScheduleChange::Pause,
        1 => ScheduleChange::Run,
        _ => return None,
    };
    Some(Command::Schedule(ScheduleCommand::Change {
        id: schedule.id,
        change,
    }))
}

/// Depends only on `seed`, so that a repeated request changes no policy.
fn create(seed: u64) -> Option<Command> {
    use OverlapPolicy::{Allow, Queue, Replace, Skip};
    let mut rng = Rng::new(seed);
    let number = (FIRST_JOB_NUMBER + seed..u64::MAX).find(|number| !work::is_endless(*number))?;
    let mut spec = work::spec(number);
    spec.after.clear();
    spec.work = Work::Array {
        command: vec!["run".into()],
        count: 1,
    };
    Some(Command::Schedule(ScheduleCommand::Apply(Box::new(
        NewSchedule {
            job: Submission {
                id: JobId::new(1, u128::from(number)),
                spec: Arc::new(spec),
                blobs: Vec::new(),
                seed,
            },
            timing: ScheduleSpec {
                cron: format!("*/{} * * * * *", SCHEDULE_PERIOD.0 / 1_000),
                time_zone: "UTC".to_owned(),
                overlap: rng.pick(&[Allow, Queue, Replace, Skip])?,
                missed: rng.pick(&[MissedPolicy::Skip, MissedPolicy::RunOnce])?,
            },
        },
    ))))
}
