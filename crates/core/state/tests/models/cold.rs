//! Tests the totals of jobs that have left memory.

use super::*;

/// A finished, cold job, with a meter that has reported 10 tokens.
fn cold_job() -> (World, JobId, Meter) {
    let (leader, job, [mut meter, ..]) = Leader::with_job(tokens(100));
    let mut w = leader.w;
    meter.spend(10);
    w.ok(meter.record());
    for n in 0..NODES {
        w.finish(job, n, n, success());
    }
    w.cool_all();
    assert_eq!(w.state.resident_jobs().count(), 0);
    (w, job, meter)
}

fn has_resident_records(w: &World) -> bool {
    let prefixes: [&[u8]; 2] = [b"modelwork/", b"modelowners/"];
    (w.store.keys()).any(|key| prefixes.iter().any(|it| key.starts_with(it)))
}

#[test]
fn a_total_leaves_memory_with_its_job_and_stays_readable() {
    let (w, job, _) = cold_job();
    assert!(!has_resident_records(&w));
    assert_eq!(w.state.model_spend(job.0).tokens(), 10);
    w.check();
}

#[test]
fn a_late_report_adds_to_the_total_of_a_cold_job() {
    let (mut w, job, mut meter) = cold_job();
    meter.spend(5);
    w.ok(meter.record());
    let mut first_report = Meter::new(9, 1, job.0);
    first_report.spend(2);
    w.cool_all();
    w.ok(first_report.record());
    assert_eq!(w.state.model_spend(job.0).tokens(), 17);
    w.check();
}

#[test]
fn removing_a_cold_job_leaves_no_cold_key() {
    let (mut w, id, _) = cold_job();
    w.ok(JobCommand::Remove { id });
    let is_cold = |key: &Vec<u8>| key.starts_with(COLD_PREFIX.as_bytes());
    assert!(!w.store.keys().any(is_cold));
    w.check();
}
