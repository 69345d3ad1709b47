//! Tests retention of finished work and lookups of removed jobs.

use std::sync::Arc;

use prism_spec::{FileSpec, JobSpec};
use prism_state::*;
use prism_state_kit::*;
use prism_test_kit::assert_contains;
use prism_types::*;

const DAY: u64 = Millis::DAY.0;

fn world(rule: Retention) -> World {
    let mut w = World::new(1, 64);
    w.ok(ClusterCommand::Init {
        cluster: Id::new(1, 1),
    });
    w.ok(ClusterCommand::SetDefaultRetention(rule));
    for team in ["amber", "birch"] {
        w.ok(namespace(team, Quota::default()));
    }
    w
}

/// Runs a one-task job with a result of `kib` KiB, then advances the clock by a minute.
fn run_job(w: &mut World, n: u64, spec: JobSpec, kib: usize) -> JobId {
    let id = w.submit(n, spec);
    w.place(id, 0, [0]);
    w.finish_with(
        id,
        0,
        0,
        &format!("{{\"a\":\"{}\"}}", "x".repeat(kib << 10)),
    );
    w.advance(60_000);
    id
}

fn remaining_jobs(w: &World) -> Vec<u64> {
    w.state.jobs().map(|job| job.id().0.unix_ms()).collect()
}

fn lookup_error(w: &World, text: &str) -> String {
    w.state
        .find_job(text, &Visibility::everything())
        .unwrap_err()
        .message
}

fn keys_of(w: &World, text: &str) -> Vec<String> {
    let keys = w
        .store
        .keys()
        .map(|key| String::from_utf8_lossy(key).into_owned());
    keys.filter(|key| key.contains(text)).collect()
}

#[test]
fn a_job_expires_after_thirty_days_and_leaves_only_a_tombstone() {
    let mut w = world(Retention::default());
    let id = run_job(&mut w, 1, sweep(1, false, false), 1);
    w.advance(29 * DAY);
    w.expire();
    assert_eq!(remaining_jobs(&w), [1]);
    w.advance(DAY);
    w.expire();
    assert_eq!(keys_of(&w, &id.to_string()), [format!("removed/{id}")]);
    assert_eq!(
        w.actions,
        [Action::RemoveLogs {
            node: node_id(0),
            id: id.0
        }]
    );
    let expected = format!(
        "job job ({id}) was removed at 1970-01-31 00:17:40Z by the retention policy: namespace default keeps finished work for 30d; it had ended as COMPLETED"
    );
    assert_eq!(
        [lookup_error(&w, "job"), lookup_error(&w, &id.to_string())],
        [expected.clone(), expected]
    );
    w.check();
}

#[test]
fn limits_apply_per_namespace_and_ignore_the_largest_job() {
    let mut w = world(Retention {
        jobs: Some(3),
        size: Some(Bytes(40 << 10)),
        ..Retention::default()
    });
    run_job(&mut w, 1, in_namespace("birch", array(1)), 1);
    for n in 2..=6 {
        run_job(&mut w, n, in_namespace("amber", array(1)), 1);
    }
    w.expire();
    assert_eq!(remaining_jobs(&w), [1, 4, 5, 6]);
    run_job(&mut w, 7, in_namespace("birch", array(1)), 60);
    w.expire();
    assert_eq!(remaining_jobs(&w), [1, 4, 5, 6, 7]);
    run_job(&mut w, 8, in_namespace("birch", array(1)), 50);
    let counted = w.state.finished_job_usage(&name("birch"));
    w.state = w.reloaded();
    assert_eq!(
        w.state.finished_job_usage(&name("birch")),
        counted,
        "as a new leader counts"
    );
    w.expire();
    assert_eq!(remaining_jobs(&w), [4, 5, 6, 8]);
    assert!(lookup_error(&w, &job_id(1).to_string()).contains("birch keeps 40Ki of finished jobs"));
    w.check();
}

#[test]
fn the_memory_budget_evicts_from_the_largest_expiring_namespace() {
    let mut w = world(Retention::default());
    let rule = Retention {
        age: Some(Retention::FOREVER),
        ..Retention::default()
    };
    w.ok(ClusterCommand::SetRetention {
        name: name("default"),
        rule,
    });
    for (n, team) in (1..).zip([["birch"; 2].as_slice(), &["default"; 5], &["amber"; 5]].concat()) {
        run_job(&mut w, n, in_namespace(team, array(1)), 60);
    }
    w.ok(ClusterCommand::Expire(Expiry {
        budget: Bytes(210 << 10),
        ..expiry()
    }));
    assert_eq!(remaining_jobs(&w), [1, 2, 3, 4, 5, 6, 7, 10, 11, 12]);
}

#[test]
fn the_memory_budget_counts_both_copies_of_the_state() {
    let mut w = world(Retention::default());
    for n in 1..=10 {
        run_job(&mut w, n, array(1), 0);
    }
    let mut expire_at = |budget| {
        w.ok(ClusterCommand::Expire(Expiry { budget, ..expiry() }));
        (remaining_jobs(&w).len(), w.state.footprint())
    };
    let (jobs, one_copy) = expire_at(Bytes(1 << 20));
    assert_eq!(jobs, 10);
    assert!(expire_at(one_copy).0 < 10);
}

#[test]
fn jobs_in_use_are_retained_and_a_removed_failure_still_blocks() {
    let mut w = world(Retention::default());
    let first = run_job(&mut w, 1, array(1), 1);
    let read = run_job(&mut w, 2, array(1), 1);
    let second = w.submit(
        3,
        JobSpec {
            after: vec![first.to_string()],
            ..array(1)
        },
    );
    w.advance(31 * DAY);
    w.ok(ClusterCommand::Expire(Expiry {
        in_use: [read].into(),
        ..expiry()
    }));
    assert_eq!(remaining_jobs(&w), [1, 2, 3]);
    for id in [first, second] {
        assert_eq!(w.err(JobCommand::Remove { id }).reason, Reason::WrongState);
    }
    let third = w.submit(
        4,
        JobSpec {
            after: vec![second.to_string()],
            ..array(1)
        },
    );
    w.ok(JobCommand::Cancel { id: second });
    w.ok(JobCommand::Remove { id: second });
    assert_eq!(
        w.err(JobCommand::Retry { id: third }).reason,
        Reason::DependencyFailed
    );
    let late = submission(
        5,
        JobSpec {
            after: vec![second.to_string()],
            ..array(1)
        },
    );
    assert!(w.err(late).message.contains("it had ended as CANCELLED"));
    w.check();
}

#[test]
fn the_newest_job_with_a_name_outlives_older_ones() {
    let mut w = world(Retention::default());
    let held = run_job(&mut w, 1, array(1), 1);
    run_job(&mut w, 2, array(1), 1);
    run_job(&mut w, 3, array(1), 1);
    w.advance(31 * DAY);
    w.ok(ClusterCommand::Expire(Expiry {
        in_use: [held].into(),
        ..expiry()
    }));
    assert_eq!(remaining_jobs(&w), [1, 3]);
    w.expire();
    assert_eq!(remaining_jobs(&w), [0; 0]);
}

#[test]
fn a_failure_stays_while_the_rest_of_its_group_does() {
    let mut w = world(Retention::default());
    let member = |text| JobSpec {
        name: name(text),
        group: Some(name("samples")),
        ..array(1)
    };
    let id = w.submit(1, member("one"));
    w.ok(JobCommand::Cancel { id });
    w.advance(20 * DAY);
    run_job(&mut w, 2, member("two"), 1);
    w.advance(20 * DAY);
    w.expire();
    assert_eq!(remaining_jobs(&w), [1, 2]);
    w.advance(20 * DAY);
    (0..2).for_each(|_| w.expire());
    assert_eq!(remaining_jobs(&w), [0; 0]);
}

#[test]
fn blobs_are_reference_counted_and_hidden_from_other_namespaces() {
    let mut w = world(Retention::default());
    let sha256 = "ab".repeat(32);
    let submit = |n, team, is_sent: bool| {
        let file = FileSpec {
            path: "a".into(),
            mode: 0o644,
            size: 1,
            sha256: sha256.clone(),
        };
        let spec = JobSpec {
            files: vec![file],
            ..in_namespace(team, array(1))
        };
        let blobs = Vec::from_iter(is_sent.then(|| (sha256.clone(), Arc::from(&b"a"[..]))));
        Command::Job(JobCommand::Submit(Submission {
            id: job_id(n),
            spec: Arc::new(spec),
            blobs,
            seed: 0,
        }))
    };
    w.ok(submit(1, "amber", true));
    w.ok(submit(2, "amber", false));
    assert_eq!(w.err(submit(3, "birch", false)).reason, Reason::Invalid);
    w.ok(submit(3, "birch", true));
    for n in 1..=3 {
        assert_eq!(keys_of(&w, "blobs/").len(), 1);
        w.ok(JobCommand::Cancel { id: job_id(n) });
        w.ok(JobCommand::Remove { id: job_id(n) });
    }
    assert_eq!(keys_of(&w, "blobs/").len(), 0);
}

#[test]
fn an_upgraded_cluster_retains_everything_for_thirty_days() {
    let mut w = World::new(1, 4);
    run_job(&mut w, 1, array(1), 1);
    w.advance(365 * DAY);
    w.ok(ClusterCommand::SetDefaultRetention(Retention::default()));
    w.advance(29 * DAY);
    w.expire();
    assert_eq!(remaining_jobs(&w), [1]);
    w.advance(DAY);
    w.expire();
    assert_eq!(remaining_jobs(&w), [0; 0]);
}

#[test]
fn a_large_namespace_is_removed_in_batches() {
    let mut w = world(Retention::default());
    for n in 1..=2_000 {
        let id = w.submit(n, in_namespace("amber", array(1)));
        w.ok(JobCommand::Cancel { id });
    }
    let remove = || {
        Command::Access(AccessCommand::RemoveNamespace {
            name: name("amber"),
        })
    };
    assert_eq!(w.err(remove()).reason, Reason::Overloaded);
    w.ok(AccessCommand::EmptyNamespace {
        name: name("amber"),
    });
    w.ok(remove());
    assert_eq!(remaining_jobs(&w), [0; 0]);
    w.check();
}

#[test]
fn a_caller_cannot_evict_the_idempotency_keys_of_another() {
    let mut w = World::new(1, 1);
    let mut send = |key: String| {
        let key = Some(IdempotencyKey {
            key: key.into(),
            request_digest: [0; 32],
        });
        w.now.0 += 1;
        w.propose(&Proposal {
            command: Command::Cluster(ClusterCommand::Tick),
            key,
            origin: None,
        })
        .unwrap();
    };
    send("quiet:nightly".into());
    (0..KEYS_MAX).for_each(|n| send(format!("loud:{n}")));
    assert!(w.state.has_key("quiet:nightly") && !w.state.has_key("loud:0"));
}

#[test]
fn an_exempt_job_does_not_evict_newer_jobs() {
    let mut w = world(Retention {
        jobs: Some(1),
        ..Retention::default()
    });
    let named = |text| JobSpec {
        name: name(text),
        ..array(1)
    };
    let held = run_job(&mut w, 1, named("one"), 1);
    run_job(&mut w, 2, named("two"), 1);
    run_job(&mut w, 3, named("three"), 1);
    w.advance(DAY);
    w.ok(ClusterCommand::Expire(Expiry {
        in_use: [held].into(),
        ..expiry()
    }));
    assert_eq!(remaining_jobs(&w), [1, 3]);
}

#[test]
fn a_fully_expired_group_is_reported_as_removed() {
    let mut w = world(Retention::default());
    let group = Some(name("samples"));
    run_job(&mut w, 1, JobSpec { group, ..array(1) }, 1);
    w.advance(31 * DAY);
    w.expire();
    let after = vec!["samples".to_owned()];
    let why = w.err(submission(2, JobSpec { after, ..array(1) })).message;
    assert_contains!(why, "all jobs of group samples were removed");
}

#[test]
fn a_job_with_large_files_does_not_evict_others() {
    let mut w = world(Retention {
        size: Some(Bytes(40 << 10)),
        ..Retention::default()
    });
    run_job(&mut w, 1, array(1), 1);
    run_job(&mut w, 2, array(1), 1);
    let before = w.state.finished_job_usage(&name("default"));
    let (sha256, content) = ("ab".repeat(32), vec![0; 100 << 10]);
    let file = FileSpec {
        path: "a".into(),
        mode: 0o644,
        size: content.len() as u64,
        sha256: sha256.clone(),
    };
    let id = job_id(3);
    w.ok(JobCommand::Submit(Submission {
        id,
        spec: Arc::new(JobSpec {
            files: vec![file],
            ..array(1)
        }),
        blobs: vec![(sha256, content.into())],
        seed: 0,
    }));
    assert_eq!(w.state.finished_job_usage(&name("default")), before);
    w.ok(JobCommand::Cancel { id });
    w.advance(DAY);
    w.expire();
    assert_eq!(remaining_jobs(&w), [1, 2, 3]);
    w.ok(JobCommand::Remove { id });
    assert_eq!(w.state.finished_job_usage(&name("default")), before);
    assert_eq!(w.state.footprint(), before.1);
}
