//! Tests an hourly schedule across outages and clock jumps.

use std::sync::Arc;

use prism_controllers::{ReconcileQueue, reconcile};
use prism_state::{
    ClusterCommand, Command, NewSchedule, ScheduleChange, ScheduleCommand, State, Submission,
    decide,
};
use prism_types::ScheduleOutcome::{self, Missed, Started};
use prism_types::{Id, JobId, ScheduleId, TimeMs};

const ID: ScheduleId = ScheduleId(Id(7));
const MINUTE: u64 = 60_000;
const YEAR: u64 = 365 * 24 * 60;

fn run(state: &mut State, command: &Command, minute: u64) {
    let decided = decide(state, command, TimeMs(minute * MINUTE)).unwrap();
    state.apply(&decided.changes);
}

fn hourly(missed: &str) -> State {
    let body = format!(
        r#"{{"job": "a", "command": ["x"], "schedule": {{"cron": "@hourly", "overlap": "allow", "missed": "{missed}"}}}}"#
    );
    let parsed = prism_spec::parse_schedule_wire(body.as_bytes()).unwrap();
    let job = Submission {
        id: JobId(ID.0),
        spec: Arc::new(parsed.spec),
        blobs: Vec::new(),
        seed: 0,
    };
    let timing = parsed.schedule.unwrap();
    let mut state = State::default();
    run(
        &mut state,
        &Command::Cluster(ClusterCommand::UpgradeFormat),
        1,
    );
    run(
        &mut state,
        &Command::Schedule(ScheduleCommand::Apply(Box::new(NewSchedule {
            job,
            timing,
        }))),
        1,
    );
    state
}

/// Starts a new leader at each of these minutes, and returns the history.
fn lead_at(mut state: State, minutes: &[u64]) -> Vec<(u64, ScheduleOutcome)> {
    for minute in minutes {
        state = State::load(state.entries()).unwrap();
        let (mut queue, now) = (ReconcileQueue::default(), TimeMs(minute * MINUTE));
        queue.visit_all(&state);
        for _ in 0..20 {
            for parent in queue.take_due(now, 1) {
                for command in reconcile(&state, parent, now).commands {
                    let changes = decide(&state, &command, now).unwrap().changes;
                    state.apply(&changes);
                    queue.observe(&state, &changes);
                }
            }
        }
        assert_eq!(queue.next_wake(), None);
    }
    let runs = &state.schedule(ID).unwrap().runs;
    runs.iter()
        .map(|run| (run.due.0 / MINUTE, run.outcome))
        .collect()
}

#[test]
fn leaders_with_different_clocks_start_each_run_once() {
    assert_eq!(
        lead_at(hourly("skip"), &[59, 60, 60, 30, 60, 121]),
        [(60, Started), (120, Started)]
    );
}

#[test]
fn due_times_during_an_outage_are_recorded_as_missed() {
    assert_eq!(
        lead_at(hourly("skip"), &[130]),
        [(60, Missed), (120, Missed)]
    );
}

#[test]
fn run_once_starts_only_the_latest_run_after_a_long_outage() {
    assert_eq!(
        lead_at(hourly("run-once"), &[YEAR + 30]),
        [(60, Missed), (YEAR, Started)]
    );
}

#[test]
fn a_schedule_continues_without_a_repeat_after_a_wrong_clock_is_corrected() {
    assert_eq!(
        lead_at(hourly("skip"), &[60, YEAR + 30, 50, 60, 120]),
        [(60, Started), (120, Started)]
    );
}

#[test]
fn nothing_is_due_during_a_pause() {
    let mut state = hourly("run-once");
    for (change, minute) in [(ScheduleChange::Pause, 2), (ScheduleChange::Resume, 130)] {
        run(
            &mut state,
            &Command::Schedule(ScheduleCommand::Change { id: ID, change }),
            minute,
        );
    }
    assert_eq!(lead_at(state, &[130, 180]), [(180, Started)]);
}
