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
    for n in 0..12_000_u32 {
        let mut spec = array(if n % 2_000 == 0 { n / 2_000 + 2 } else { 1 });
        (spec.retries, spec.namespace) = (0, name(TEAMS[usize::from(n % 11 == 0)]));
        spec.name = name(["load", "load-more", "a", "z"][(n % 3_000).min(3) as usize]);
        spec.labels.insert("tier".into(), (n % 2).to_string());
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
}
