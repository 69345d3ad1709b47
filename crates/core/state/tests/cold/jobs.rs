//! Tests that decisions and queries give the same results for cold jobs as for resident ones.

mod reads;
mod twin;

use std::sync::Arc;

use prism_spec::{FileSpec, JobSpec};
use prism_state::*;
use prism_state_kit::*;
use prism_test_kit::assert_contains;
use prism_types::*;

const TEAMS: [&str; 2] = ["default", "amber"];

fn world() -> World {
    let mut w = World::new(2, 64);
    w.ok(ClusterCommand::Init {
        cluster: Id::new(1, 1),
    });
    w.ok(ClusterCommand::UpgradeFormat);
    w.ok(ClusterCommand::SetDefaultRetention(Retention::default()));
    w.ok(namespace(TEAMS[1], Quota::default()));
    w
}

fn complete(w: &mut World, n: u64, spec: JobSpec) -> JobId {
    let id = w.submit(n, spec);
    w.place(id, 0, [0]);
    w.finish(id, 0, 0, success());
    id
}

fn cancel(w: &mut World, n: u64, spec: JobSpec) -> JobId {
    let id = w.submit(n, spec);
    w.ok(JobCommand::Cancel { id });
    id
}

/// Submits job `n` with a file whose content and size follow from `file`.
fn with_file(n: u64, spec: JobSpec, file: u8) -> Command {
    let (sha256, content) = (format!("{file:064x}"), vec![0; usize::from(file) << 10]);
    let files = vec![FileSpec {
        path: "input".into(),
        mode: 0o644,
        size: content.len() as u64,
        sha256: sha256.clone(),
    }];
    Command::Job(JobCommand::Submit(Submission {
        id: job_id(n),
        spec: Arc::new(JobSpec { files, ..spec }),
        blobs: vec![(sha256, content.into())],
        seed: n,
    }))
}

/// A job whose spec is too large to cool.
fn large() -> JobSpec {
    JobSpec {
        env: [("DATA".to_owned(), "x".repeat(300 << 10))].into(),
        ..array(1)
    }
}

fn numbers<'a>(jobs: impl Iterator<Item = &'a Job>) -> Vec<u64> {
    jobs.map(|job| job.id().0.unix_ms()).collect()
}

#[test]
fn a_retry_returns_a_job_to_memory() {
    let mut w = world();
    let id = cancel(&mut w, 1, array(2));
    w.cool_all();
    assert_eq!(w.state.resident_jobs().count(), 0);
    assert_eq!(w.ok(JobCommand::Retry { id }), Reply::Retried { tasks: 2 });
    assert_eq!(numbers(w.state.queue()), [1]);
    w.check();
}

#[test]
fn a_removed_job_leaves_no_cold_key() {
    let mut w = world();
    let id = job_id(1);
    w.ok(with_file(1, array(1), 1));
    w.ok(JobCommand::Cancel { id });
    w.cool_all();
    w.ok(JobCommand::Remove { id });
    let is_left = |key: &&Vec<u8>| key.starts_with(b"cold/") || key.starts_with(b"blobs/");
    assert_eq!(w.store.keys().find(is_left), None);
}

#[test]
fn a_cold_job_keeps_a_file_that_a_removed_job_shared() {
    let mut w = world();
    for n in 1..=2 {
        w.ok(with_file(n, array(1), 1));
        w.ok(JobCommand::Cancel { id: job_id(n) });
    }
    w.cool_all();
    w.ok(JobCommand::Remove { id: job_id(2) });
    let sha256 = format!("{:064x}", 1);
    assert!(w.store.contains_key(blob_key(&sha256).as_bytes()));
    assert!(w.state.has_blob(&name(TEAMS[0]), &sha256));
    assert!(!w.state.has_blob(&name(TEAMS[1]), &sha256));
}

#[test]
fn a_large_job_stays_in_memory() {
    let mut w = world();
    complete(&mut w, 1, large());
    complete(&mut w, 2, array(1));
    w.cool_all();
    assert_eq!(numbers(w.state.resident_jobs()), [1]);
    w.check();
}

#[test]
fn the_memory_budget_removes_only_jobs_that_cannot_cool() {
    let mut w = world();
    for (n, spec) in (1..).zip([array(1), large(), array(1), large(), array(1)]) {
        complete(&mut w, n, spec);
        w.advance(60_000);
    }
    let budget = Bytes(1);
    w.ok(ClusterCommand::Expire(Expiry { budget, ..expiry() }));
    assert_eq!(numbers(w.state.jobs()), [1, 3, 4, 5]);
    let why = (w.state).find_job(&job_id(2).to_string(), &Visibility::everything());
    assert_contains!(why.unwrap_err().message, "its share of the server's memory");
}

#[test]
fn a_group_that_an_active_job_follows_is_retained() {
    let mut w = world();
    let group = Some(name("batch"));
    let id = complete(&mut w, 1, JobSpec { group, ..array(1) });
    w.cool_all();
    let follower = JobSpec {
        name: name("report"),
        after: vec!["any:batch".to_owned()],
        ..array(1)
    };
    w.submit(2, follower);
    assert_contains!(w.err(JobCommand::Remove { id }).message, "report");
}

#[test]
fn the_record_alone_describes_a_job() {
    let mut w = world();
    let id = complete(&mut w, 1, sweep(1, false, false));
    let job = w.job(id).clone();
    w.cool_all();
    let key = cold_job_key(id);
    let alone = State::load([(&key, &w.store[key.as_bytes()])]).unwrap();
    assert_eq!(Vec::from_iter(alone.jobs()), [&job]);
}

#[test]
fn the_check_finds_a_missing_index_key() {
    let mut w = world();
    complete(&mut w, 1, array(1));
    w.cool_all();
    w.store.retain(|key, _| !key.starts_with(b"cold/job-f/"));
    assert_contains!(w.reloaded().check_cold_jobs().unwrap_err().0, "is missing");
}
