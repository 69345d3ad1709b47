//! Tests of the `codec::notes` module.

use prism_state::internals::{VERSION, pack_results};
use prism_state::{ResultRecord, decode_results, decode_results_of};
use prism_types::{NodeNo, RunNote, RunNotes, RunReport, TaskState, TimeMs};

fn record(index: u32, notes: impl Into<RunNotes>, detail: &str) -> ResultRecord {
    let mut report = RunReport::not_started(TimeMs(1), detail);
    report.notes = notes.into();
    ResultRecord {
        index,
        attempt: 1,
        node: NodeNo(1),
        state: TaskState::Failed,
        reason: None,
        recorded: TimeMs(2),
        report,
        result: None,
        stderr_tail: "".into(),
        output: None,
    }
}

#[test]
fn stored_notes_do_not_depend_on_the_text() {
    let records = [
        record(0, RunNotes::NONE, "it has no result"),
        record(1, RunNote::NoResult, "reworded"),
    ];
    let bytes = pack_results(&records, true);
    assert_eq!(decode_results(b"k", &bytes).unwrap(), records);
    assert_eq!(
        decode_results_of(b"k", &bytes, 1..2).unwrap(),
        &records[1..]
    );
}

#[test]
fn the_first_version_gains_notes_from_the_text() {
    let records = [record(0, RunNote::NoResult, "it has no result")];
    let bytes = pack_results(&records, false);
    assert_eq!(bytes[0], VERSION);
    assert_eq!(decode_results(b"k", &bytes).unwrap(), records);
}

#[test]
fn a_clean_batch_keeps_the_first_version() {
    assert_eq!(
        pack_results(&[record(0, RunNotes::NONE, "")], true)[0],
        VERSION
    );
}
