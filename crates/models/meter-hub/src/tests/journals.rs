//! Tests how a meter's state is recovered from its journal.

use std::io::Write;
use std::path::Path;

use prism_meter::JournalEntry;
use prism_types::TimeMs;
use prism_types::model::{CallMetering, CallQuery, ModelSpend, NanoUsd};

use super::{JOB, RESERVED, finished, identity, record, spend, write_segment};
use crate::RecordStore;
use crate::meter_state::MeterState;
use crate::table::JournalCheck;

/// A journal whose second call was sent and did not finish.
fn interrupted(data: &Path) -> std::fs::File {
    let entries = [
        JournalEntry::Sent(1, RESERVED),
        finished(record(&identity(1), 1, 10)),
        JournalEntry::Sent(2, RESERVED),
    ];
    let mut file = write_segment(data, (&identity(1), 0), 20, &entries);
    file.write_all(br#"{"Finished":[{"id":"#).unwrap();
    file
}

/// The final totals of a meter, or `None` if it has not stopped.
fn final_spend(store: &RecordStore, meter: MeterState) -> Option<ModelSpend> {
    match store.check(Box::new(meter)).unwrap().0 {
        JournalCheck::Final(state) => Some(state.spent),
        JournalCheck::Unfinished => None,
        JournalCheck::Unused => panic!("the journal was not found"),
    }
}

#[test]
fn an_unfinished_call_counts_as_its_reservation_once() {
    let data = tempfile::tempdir().unwrap();
    let store = RecordStore::new(data.path());
    interrupted(data.path());
    for _ in 0..2 {
        let spent = final_spend(&store, MeterState::new(identity(1))).unwrap();
        assert_eq!(
            (spent.calls, spent.tokens(), spent.cost),
            (2, 110, NanoUsd(7))
        );
    }
    let query = CallQuery {
        limit: 10,
        ..CallQuery::default()
    };
    let calls = store.list(&query).unwrap().calls;
    let found = Vec::from_iter(calls.iter().map(|it| (it.id.number, it.metering)));
    assert_eq!(
        found,
        [(2, CallMetering::Estimated), (1, CallMetering::Reported)]
    );
}

#[test]
fn a_reported_call_that_the_journal_lacks_is_not_estimated() {
    let data = tempfile::tempdir().unwrap();
    interrupted(data.path());
    let mut meter = MeterState::new(identity(1));
    meter.end_call(2, spend(2), None);
    assert_eq!(
        final_spend(&RecordStore::new(data.path()), meter),
        Some(spend(2))
    );
}

#[test]
fn a_run_falls_short_after_a_final_refusal_or_if_its_last_call_failed() {
    for (statuses, falls_short) in [([429, 200], false), ([402, 200], true), ([200, 502], true)] {
        let mut meter = MeterState::new(identity(1));
        for (number, status) in (1..).zip(statuses) {
            let mut call = record(&identity(1), number, 1);
            (call.status, call.message) = (Some(status), Some("why".to_owned()));
            if status == 402 || status == 429 {
                call.metering = CallMetering::Refused;
            }
            meter.end_call(number, spend(number), Some(&call));
        }
        assert_eq!(meter.usage().shortfall.is_some(), falls_short);
    }
}

#[test]
fn a_lock_on_either_of_the_last_segments_shows_a_live_meter() {
    let data = tempfile::tempdir().unwrap();
    let store = RecordStore::new(data.path());
    for file in [0, 1].map(|number| write_segment(data.path(), (&identity(1), number), 1, &[])) {
        file.lock().unwrap();
        assert_eq!(final_spend(&store, MeterState::new(identity(1))), None);
    }
}

#[test]
fn only_unrecorded_meters_are_recovered_from_their_newest_segment() {
    let data = tempfile::tempdir().unwrap();
    let store = RecordStore::new(data.path());
    for (meter, number) in [(1, 8), (1, 9), (1, 10), (2, 0)] {
        let meter = identity(meter);
        let entries = [finished(record(&meter, number + 1, 1))];
        write_segment(data.path(), (&meter, number), 1, &entries);
        store.mark_unrecorded(&meter).unwrap();
    }
    store.mark_recorded(&[identity(2)]).unwrap();
    let meters = store.unrecorded_meters().unwrap();
    let found = Vec::from_iter(meters.into_iter().map(|it| (it.identity, it.spent)));
    assert_eq!(found, [(identity(1), spend(11))]);
}

#[test]
fn a_runs_totals_and_refusal_are_found_without_its_meter() {
    let data = tempfile::tempdir().unwrap();
    let mut refused = record(&identity(2), 3, 1);
    (refused.metering, refused.message) = (CallMetering::Refused, Some("spent".to_owned()));
    interrupted(data.path());
    write_segment(data.path(), (&identity(2), 0), 5_000, &[finished(refused)]);
    let store = RecordStore::new(data.path());
    let usage = store
        .run_usage(JOB, &identity(2).run, TimeMs(4_000))
        .unwrap();
    assert_eq!(
        (usage.spent, usage.refusal.as_deref()),
        (spend(3), Some("spent"))
    );
}
