//! Tests when records cool, and what a failed read does.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::*;
use prism_state_kit::*;
use prism_types::*;

const POLICY: CoolingPolicy = CoolingPolicy {
    after: Millis(10_000),
    keep: 3,
};

/// Finishes the jobs 1 to `count`, one every second.
fn finish_jobs(w: &mut World, count: u64) {
    for n in 1..=count {
        w.advance(1_000);
        let job = w.submit(n, array(1));
        w.place(job, 0, [0]);
        w.finish(job, 0, 0, success());
    }
}

fn with_finished_jobs(count: u64) -> World {
    let mut w = World::new(1, 8);
    w.ok(ClusterCommand::UpgradeFormat);
    finish_jobs(&mut w, count);
    w
}

fn resident(w: &World) -> Vec<JobId> {
    w.state.resident_jobs().map(Job::id).collect()
}

#[test]
fn a_job_cools_once_it_has_been_idle_for_long_enough() {
    let mut w = with_finished_jobs(2);
    w.ok(ColdCommand::Cool(POLICY));
    assert_eq!(resident(&w).len(), 2);
    w.now = w.state.next_cooling(POLICY).unwrap();
    w.ok(ColdCommand::Cool(POLICY));
    assert_eq!(resident(&w), [job_id(2)]);
    assert_eq!(w.job_state(job_id(1)), JobState::Completed);
    w.check();
}

#[test]
fn the_longest_idle_jobs_above_the_limit_cool_at_once() {
    let mut w = with_finished_jobs(5);
    assert!(w.state.next_cooling(POLICY).unwrap() <= w.now);
    w.ok(ColdCommand::Cool(POLICY));
    assert_eq!(resident(&w), [3, 4, 5].map(job_id));
}

#[test]
fn nothing_cools_while_an_older_server_could_lead() {
    let mut w = World::new(1, 8);
    finish_jobs(&mut w, 5);
    assert_eq!(w.state.next_cooling(POLICY), None);
    assert_eq!(w.err(ColdCommand::Cool(POLICY)).reason, Reason::WrongState);
}

#[test]
fn an_unreadable_record_is_not_taken_for_a_missing_one() {
    let mut w = with_finished_jobs(1);
    w.cool_all();
    let keys = w.store.keys().map(|key| String::from_utf8_lossy(key));
    let cold = keys.filter(|key| key.starts_with(COLD_PREFIX));
    let damaged = BTreeMap::from_iter(cold.map(|key| (key.into_owned(), vec![0xc1])));
    w.state.attach_cold(Arc::new(damaged));
    let refusal = w.err(JobCommand::Remove { id: job_id(1) });
    assert_eq!(refusal.reason, Reason::Internal);
    assert!(refusal.message.contains(COLD_PREFIX), "{refusal}");
}
