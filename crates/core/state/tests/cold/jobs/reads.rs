//! Tests with many cold jobs, and counts the keys that requests read.

use prism_spec::JobSpec;
use prism_state::*;
use prism_state_kit::*;
use prism_types::*;

use super::twin::{filters, pages};
use super::{TEAMS, cancel, complete, world};

/// Advances the clock, and returns the number of a job whose ID has that time.
fn next(w: &mut World) -> u64 {
    w.now = w.now.after(Millis(10));
    w.now.0
}

/// One rare job, then `count` jobs with one name in one group, and a job that followed that group.
fn history(count: u64) -> World {
    let mut w = world();
    let rare = JobSpec {
        name: name("rare"),
        labels: [("kind".to_owned(), "rare".to_owned())].into(),
        ..in_namespace(TEAMS[1], sweep(1, false, false))
    };
    let n = next(&mut w);
    cancel(&mut w, n, rare);
    for _ in 0..count {
        let (n, group) = (next(&mut w), Some(name("batch")));
        complete(&mut w, n, JobSpec { group, ..array(1) });
    }
    let n = next(&mut w);
    complete(&mut w, n, follower("batch"));
    let (n, group) = (next(&mut w), Some(name("batch")));
    complete(&mut w, n, JobSpec { group, ..array(1) });
    w.advance(60_000);
    w.cool_all();
    w
}

fn follower(after: &str) -> JobSpec {
    JobSpec {
        name: name("report"),
        after: vec![after.to_owned()],
        single_instance: true,
        ..array(1)
    }
}

fn first_page(w: &World, change: impl Fn(&mut JobFilter)) {
    let mut filter = JobFilter::default();
    change(&mut filter);
    assert!(w.state.matching_jobs(&filter, ..).rev().take(50).count() > 0);
    assert!(w.state.matching_jobs(&filter, ..).take(50).count() > 0);
    w.state.job_counts(&filter);
}

fn submit(w: &mut World, spec: JobSpec) {
    let n = next(w);
    w.submit(n, spec);
}

fn find(w: &World, text: &str) -> bool {
    w.state.find_job(text, &Visibility::everything()).is_ok()
}

type NamedRequest = (&'static str, fn(&mut World));

const REQUESTS: &[NamedRequest] = &[
    ("name", |w| assert!(find(w, "job"))),
    ("suggestion", |w| assert!(!find(w, "jop"))),
    ("list", |w| first_page(w, |_| {})),
    ("by name", |w| {
        first_page(w, |it| it.name = Some("job".into()))
    }),
    ("search", |w| {
        first_page(w, |it| it.search = Some("rar".into()))
    }),
    ("sweeps", |w| first_page(w, |it| it.is_sweep = Some(true))),
    ("by state", |w| {
        first_page(w, |it| it.states = Some(vec![JobState::Cancelled]))
    }),
    ("by label", |w| {
        first_page(w, |it| {
            it.labels = vec![("kind".into(), vec!["rare".into()])]
        })
    }),
    ("by creation", |w| {
        first_page(w, |it| it.created = Some(1_000_100..1_000_200))
    }),
    ("by finish", |w| {
        first_page(w, |it| it.finished = Some(1_000_100..1_000_200))
    }),
    ("new leader", |w| {
        _ = (w.state.latest_time(), w.state.latest_id_time())
    }),
    ("totals", |w| {
        _ = (w.state.task_totals(), w.state.job_count())
    }),
    ("node", |w| {
        _ = data_impact(&w.state, &DataAction::RemoveNode(node_id(0), &[]))
    }),
    ("submit", |w| submit(w, array(1))),
    ("after a name", |w| submit(w, follower("job"))),
    ("after a group", |w| submit(w, follower("any:batch"))),
    ("tick", |w| w.advance(1)),
    ("retention", World::expire),
];

#[test]
fn requests_read_as_many_keys_with_a_longer_history() {
    let reads = |count| {
        let mut w = history(count);
        Vec::from_iter(REQUESTS.iter().map(|(request, run)| {
            w.state.release_cold();
            let before = w.state.cold_reads();
            run(&mut w);
            (*request, w.state.cold_reads() - before)
        }))
    };
    // Both are above the jobs that a suggestion reads, and below the dependencies that keep a job resident.
    assert_eq!(reads(2_300), reads(3_800));
}

#[test]
fn retention_removes_cold_jobs_in_batches() {
    let mut w = history(3_000);
    let rule = Retention {
        jobs: Some(10),
        ..Retention::default()
    };
    let name = name(TEAMS[0]);
    w.ok(ClusterCommand::SetRetention {
        name: name.clone(),
        rule,
    });
    w.expire();
    assert!(w.state.finished_job_usage(&name).0 > 1_000);
    (0..2).for_each(|_| w.expire());
    assert_eq!(w.state.finished_job_usage(&name).0, 10);
    w.check();
}

#[test]
fn long_lists_are_sorted_from_indexes() {
    let mut w = world();
    for n in 0..12_200_u32 {
        let mut spec = array(if n % 2_000 == 0 { n / 2_000 + 2 } else { 1 });
        (spec.retries, spec.namespace) = (0, name(TEAMS[usize::from(n % 11 == 0)]));
        spec.name = name(["load", "load-more", "a", "z"][(n % 3_000).min(3) as usize]);
        spec.labels.insert("tier".into(), (n % 2).to_string());
        spec.labels.insert("late".into(), (n >= 2_100).to_string());
        let number = next(&mut w);
        let id = w.submit(number, spec);
        if n % 3_001 == 0 {
            w.place(id, 0, [0]);
            w.finish(id, 0, 0, exit(1));
        }
        if !w.job_state(id).is_final() {
            w.ok(JobCommand::Cancel { id });
        }
    }
    let resident = w.state.clone();
    w.cool_all();
    for filter in [0, 1, 2, 10].map(|n| filters(0).swap_remove(n)) {
        assert_eq!(
            pages(&w.state, &filter, 7),
            pages(&resident, &filter, 7),
            "{filter:?}"
        );
    }
    let before = w.state.cold_reads();
    pages(&w.state, &JobFilter::default(), 7);
    assert!(w.state.cold_reads() - before < 3_000);

    // More jobs match than are sorted in memory, but none of the first in this order does.
    let late = JobFilter {
        labels: vec![("late".into(), vec!["true".into()])],
        ..JobFilter::default()
    };
    let first = |ascending| (w.state).sorted_jobs(&late, JobSort::Finished, ascending, None, 7);
    assert_eq!(first(true), None);
    assert_eq!(first(false).map(|page| page.len()), Some(7));
}

fn keep_one_job(w: &mut World) {
    let rule = Retention {
        jobs: Some(1),
        ..Retention::default()
    };
    let name = name(TEAMS[0]);
    w.ok(ClusterCommand::SetRetention { name, rule });
    w.advance(60_000);
    w.cool_all();
}

#[test]
fn retention_passes_exempt_jobs_in_batches() {
    let mut w = world();
    let mut expiry = expiry();
    for count in 0..2_103 {
        let n = next(&mut w);
        let id = cancel(&mut w, n, array(1));
        expiry.in_use.extend((count < 2_100).then_some(id));
    }
    keep_one_job(&mut w);
    for jobs in [2_103, 2_101] {
        w.ok(ClusterCommand::Expire(expiry.clone()));
        assert_eq!(w.state.job_count(), jobs);
        expiry.cursor = w.state.advance_expiry(&expiry, w.now).into();
    }
    assert_eq!(*expiry.cursor, ExpiryCursor::default());
}

#[test]
fn retention_warms_a_bounded_size_of_large_jobs() {
    let mut w = world();
    for _ in 0..120 {
        let (n, env) = (
            next(&mut w),
            [("DATA".to_owned(), "x".repeat(200 << 10))].into(),
        );
        cancel(&mut w, n, JobSpec { env, ..array(1) });
    }
    keep_one_job(&mut w);
    w.expire();
    assert!(w.state.job_count() > 10);
    w.expire();
    assert_eq!(w.state.job_count(), 1);
}

#[test]
fn the_jobs_of_an_agent_are_found_without_reading_those_of_others() {
    let reads = [10, 300].map(|agents| {
        let mut w = world();
        for agent in 0..agents {
            let n = next(&mut w);
            let id = cancel(&mut w, n, array(1));
            let owner = OwnerRecord {
                token: TokenId(Id(1)),
                name: "deployer".into(),
                user: None,
                agent: Some(format!("agent:chat/{agent}").into()),
            };
            (w.state).apply(&[Change::Access(AccessChange::Owner(id.0, owner))]);
        }
        let cool = ColdCommand::Cool(CoolingPolicy::IMMEDIATE).into();
        let cooled = decide(&w.state, &cool, w.now).expect("accepted");
        w.state.apply(&cooled.changes);
        let before = w.state.cold_reads();
        for (owner, jobs) in [("agent:chat/1", 1), ("deployer", agents)] {
            let filter = JobFilter {
                owner: Some(owner.to_owned()),
                ..JobFilter::default()
            };
            let counts = w.state.job_counts(&filter).expect("totals");
            assert_eq!(counts[&JobState::Cancelled], jobs);
        }
        assert_eq!(w.state.job_owners().len(), 1);
        w.state.cold_reads() - before
    });
    assert_eq!(reads[0], reads[1]);
}
