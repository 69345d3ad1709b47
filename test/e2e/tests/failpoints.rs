//! Tests that acknowledged work is recovered exactly once after a failure at any step.
//!
//! A small workload hits each `prism-failpoints` failpoint with a panic, abort, `kill -9` or disk error: all four with `--long`, and
//! otherwise one. Results go to `failpoints.json` in the target directory. The default tier runs only the cases in `sample`.

mod case;
mod grown;
mod image;
mod plan;
mod report;
mod sample;
mod shards;
mod work;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use case::Case;
use plan::Action;
use prism_e2e::TestEnv;
use prism_test_kit::{assert_contains, long};
use report::Report;

/// Number of concurrent cases. A case mostly waits for processes and the disk.
const CONCURRENCY: usize = 4;

fn cases() -> Vec<Case> {
    let only = std::env::var("PRISM_FAILPOINTS_ONLY").unwrap_or_default();
    let all = prism_e2e::is_long() || !only.is_empty();
    let mut cases = Vec::new();
    for (n, point) in plan::points().enumerate() {
        for (m, action) in Action::ALL.into_iter().enumerate() {
            let case = Case { point, action };
            if (all || m == n % Action::ALL.len()) && case.fault().contains(&only) {
                cases.push(case);
            }
        }
    }
    cases
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied())
        .unwrap_or("no text")
        .to_owned()
}

#[test]
#[long]
fn nothing_acknowledged_is_lost_wherever_a_process_fails() {
    let cases = cases();
    let next = AtomicUsize::new(0);
    let report = Mutex::new(Report::default());
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..CONCURRENCY {
            scope.spawn(|| {
                while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let started = std::time::Instant::now();
                    let run = catch_unwind(AssertUnwindSafe(|| case.run()));
                    eprintln!("{} {:?}", case.fault(), started.elapsed());
                    let mut failed = failed.lock().expect("no holder panics");
                    match run {
                        Ok(Ok(result)) => {
                            report.lock().expect("no holder panics").add(case, &result)
                        }
                        Ok(Err(e)) => failed.push(format!("{}: {e:#}", case.fault())),
                        Err(p) => failed.push(format!("{}: {}", case.fault(), panic_message(&*p))),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().expect("no holder panics");
    assert!(
        failed.is_empty(),
        "{} of {} cases failed:\n{}",
        failed.len(),
        cases.len(),
        failed.join("\n")
    );
    let report = report.into_inner().expect("no holder panics");
    report.write();
    if std::env::var_os("PRISM_FAILPOINTS_ONLY").is_none() {
        let missed = report.never_reached();
        assert!(missed.is_empty(), "never passed: {missed:?}");
    }
}

#[test]
fn unknown_failpoints_get_a_suggestion_and_all_can_be_listed() {
    let place = TestEnv::new();
    let start = |value: &str| {
        let mut command = place.command("prismd");
        command
            .args(["dev", "--data-dir"])
            .arg(place.data())
            .env("PRISM_FAULTS", value);
        place.launch(command).wait(prism_e2e::TIMEOUT)
    };
    let refused = start("raft.log.before_wrte=kill").expect(2);
    assert_contains!(refused.stderr, "did you mean \"raft.log.before_write\"");
    assert_contains!(refused.stderr, "nothing was started");
    let listed = start("list").expect(0).stdout;
    assert_eq!(listed.lines().count(), prism_failpoints::POINTS.len());
}
