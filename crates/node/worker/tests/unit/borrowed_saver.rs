//! Tests of the `borrowed::saver` module.

use std::io;
use std::time::{Duration, Instant};

use prism_protocol::TaskOutcome;
use prism_types::{ExitStatus, JobId, LateFailure, RunNote, RunReport, StopCause, TaskRef, TimeMs};
use prism_worker::Departure;
use prism_worker::internals::{UnsavedOutcome, mark_unsaved};

fn outcome(code: u8) -> TaskOutcome {
    TaskOutcome {
        task: TaskRef {
            job: JobId::new(1, 1),
            index: 0,
            attempt: 1,
        },
        report: RunReport {
            exit: ExitStatus::Code(code.into()),
            cause: StopCause::None,
            ..RunReport::not_started(TimeMs(0), "")
        },
        result: None,
        tail: String::new(),
        digests: None,
    }
}

#[test]
fn an_exit_shortly_before_the_notice_is_an_interruption() {
    let departure = Departure::default();
    assert!(!UnsavedOutcome::new(outcome(143), Instant::now()).is_interrupted(&departure));
    departure.begin("SIGTERM".to_owned(), Duration::ZERO);
    let notice = departure.notice().unwrap().since;
    for (code, ms_before, expected) in [
        (143, 900, true),
        (143, 1100, false),
        (0, 200, true),
        (0, 300, false),
    ] {
        let unsaved = UnsavedOutcome::new(outcome(code), notice - Duration::from_millis(ms_before));
        assert_eq!(
            unsaved.is_interrupted(&departure),
            expected,
            "{code} {ms_before}"
        );
    }
}

#[test]
fn a_success_whose_files_were_not_saved_is_a_failure() {
    let mut outcome = outcome(0);
    mark_unsaved(&mut outcome, &io::ErrorKind::StorageFull.into());
    assert_eq!(outcome.report.late_failure(), Some(LateFailure::Unsaved));
    assert_eq!(outcome.report.program_exit(), ExitStatus::Code(0));
    // A released leader reads only this field.
    assert_eq!(outcome.report.exit, ExitStatus::Code(1));
    assert!(outcome.report.notes.has(RunNote::NotSaved));
}

#[test]
fn a_failure_whose_files_were_not_saved_keeps_its_cause() {
    let mut outcome = outcome(3);
    mark_unsaved(&mut outcome, &io::ErrorKind::StorageFull.into());
    assert_eq!(outcome.report.late_failure(), None);
    assert_eq!(outcome.report.program_exit(), ExitStatus::Code(3));
}
