//! Tests queries for records, and their retention.

use std::fs;
use std::path::Path;

use prism_meter::MeterIdentity;
use prism_types::model::{CallBodies, CallQuery, ModelCall};
use prism_types::{Bytes, Id, Millis, TimeMs};

use super::{JOB, finished, identity, record, segment_path, write_segment};
use crate::{RecordLimits, RecordStore};

const NO_LIMITS: RecordLimits = RecordLimits {
    age: Millis(u64::MAX),
    per_work: Bytes(u64::MAX),
    total: Bytes(u64::MAX),
};

/// Writes a segment with one call for each start, in seconds. The start is also the call's number.
fn write_calls(data: &Path, meter: &MeterIdentity, segment: u64, starts: &[u64]) {
    let entries = Vec::from_iter(
        starts
            .iter()
            .map(|it| finished(record(meter, *it, it * 1_000))),
    );
    let written = starts.iter().max().unwrap() * 1_000;
    write_segment(data, (meter, segment), written, &entries);
}

fn elsewhere(index: u32) -> MeterIdentity {
    MeterIdentity {
        work: Id(200),
        namespace: "other".parse().unwrap(),
        ..identity(index)
    }
}

fn numbers(data: &Path, limit: u32, edit: impl FnOnce(&mut CallQuery)) -> Vec<u64> {
    let mut query = CallQuery {
        limit,
        ..CallQuery::default()
    };
    edit(&mut query);
    let calls = RecordStore::new(data).list(&query).unwrap().calls;
    calls.iter().map(|call| call.id.number).collect()
}

fn remaining(data: &Path) -> Vec<u64> {
    numbers(data, 100, |_| {})
}

#[test]
fn pages_follow_the_start_times_across_meters() {
    let data = tempfile::tempdir().unwrap();
    write_calls(data.path(), &identity(1), 0, &[20, 30]);
    write_calls(data.path(), &identity(1), 1, &[60, 10]);
    write_calls(data.path(), &identity(2), 0, &[50, 40]);
    assert_eq!(numbers(data.path(), 3, |_| {}), [60, 50, 40]);
    let last = record(&identity(2), 40, 40_000);
    let next = numbers(data.path(), 3, |it| {
        it.before = Some((last.started, last.id))
    });
    assert_eq!(next, [30, 20, 10]);
}

#[test]
fn segments_that_cannot_matter_are_not_read() {
    let data = tempfile::tempdir().unwrap();
    write_calls(data.path(), &identity(1), 1, &[50, 60]);
    let unreadable = segment_path(data.path(), &identity(1), 0);
    fs::create_dir(&unreadable).unwrap();
    let dir = fs::File::open(unreadable).unwrap();
    dir.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(numbers(data.path(), 2, |_| {}), [60, 50]);
    assert_eq!(
        numbers(data.path(), 9, |it| it.since = Some(TimeMs(55_000))),
        [60]
    );
    let all = CallQuery {
        limit: 3,
        ..CallQuery::default()
    };
    assert!(RecordStore::new(data.path()).list(&all).is_err());
}

#[test]
fn each_filter_selects_its_calls() {
    let data = tempfile::tempdir().unwrap();
    write_calls(data.path(), &identity(1), 0, &[1]);
    let mut call = record(&elsewhere(2), 2, 2_000);
    (call.context.turn, call.response_model) = (Some(4), Some("dated".to_owned()));
    write_segment(data.path(), (&elsewhere(2), 0), 2_000, &[finished(call)]);
    let filters: [fn(&mut CallQuery); 4] = [
        |it| it.namespaces = Some(vec!["other".parse().unwrap()]),
        |it| it.work = Some(Id(200)),
        |it| it.turn = Some(4),
        |it| it.model = Some("dated".to_owned()),
    ];
    for filter in filters {
        assert_eq!(numbers(data.path(), 9, filter), [2]);
    }
}

#[test]
fn only_a_query_by_id_returns_bodies() {
    let data = tempfile::tempdir().unwrap();
    let call = ModelCall {
        bodies: Some(Box::new(CallBodies::default())),
        ..record(&identity(1), 1, 1)
    };
    write_segment(data.path(), (&identity(1), 0), 1, &[finished(call.clone())]);
    for id in [None, Some(call.id)] {
        let query = CallQuery {
            id,
            limit: 1,
            ..CallQuery::default()
        };
        let found = RecordStore::new(data.path()).list(&query).unwrap();
        assert_eq!(found.calls[0].bodies.is_some(), id.is_some());
    }
}

#[test]
fn old_segments_are_deleted_except_the_newest_of_an_unrecorded_meter() {
    let data = tempfile::tempdir().unwrap();
    let store = RecordStore::new(data.path());
    for (meter, segment, start) in [(1, 0, 1), (1, 1, 2), (2, 0, 3), (2, 1, 90)] {
        write_calls(data.path(), &identity(meter), segment, &[start]);
    }
    store.mark_unrecorded(&identity(1)).unwrap();
    let age = Millis(50_000);
    store
        .trim(RecordLimits { age, ..NO_LIMITS }, TimeMs(100_000))
        .unwrap();
    assert_eq!(remaining(data.path()), [90, 2]);
}

#[test]
fn a_list_reports_until_when_the_records_of_its_work_were_deleted() {
    let data = tempfile::tempdir().unwrap();
    let (store, age) = (RecordStore::new(data.path()), Millis(50_000));
    let trim = || store.trim(RecordLimits { age, ..NO_LIMITS }, TimeMs(100_000));
    let deleted_until = |work| {
        let query = CallQuery {
            work: Some(work),
            ..CallQuery::default()
        };
        store.list(&query).unwrap().deleted_until
    };
    write_calls(data.path(), &elsewhere(3), 0, &[90]);
    // The older segment is deleted last.
    for (meter, start) in [(1, 20), (2, 10)] {
        write_calls(data.path(), &identity(meter), 0, &[start]);
        trim().unwrap();
        assert_eq!(deleted_until(JOB), Some(TimeMs(21_000)));
    }
    assert_eq!(deleted_until(Id(200)), None);
}

#[test]
fn the_largest_work_loses_its_oldest_segments() {
    let (per_work, total) = (Bytes(2 * 4_096), Bytes(3 * 4_096));
    for limits in [
        RecordLimits {
            per_work,
            ..NO_LIMITS
        },
        RecordLimits { total, ..NO_LIMITS },
    ] {
        let data = tempfile::tempdir().unwrap();
        write_calls(data.path(), &elsewhere(9), 0, &[1]);
        for start in 2..6 {
            write_calls(data.path(), &identity(1), start, &[start]);
        }
        RecordStore::new(data.path())
            .trim(limits, TimeMs(9_000))
            .unwrap();
        assert_eq!(remaining(data.path()), [5, 4, 1]);
    }
}

#[test]
fn deleted_work_loses_its_last_segment_once_its_meter_is_recorded() {
    let data = tempfile::tempdir().unwrap();
    let store = RecordStore::new(data.path());
    write_calls(data.path(), &identity(1), 0, &[1]);
    write_calls(data.path(), &identity(2), 0, &[2]);
    write_calls(data.path(), &elsewhere(3), 0, &[3]);
    store.mark_unrecorded(&identity(2)).unwrap();
    store.remove_works(&[JOB]).unwrap();
    assert_eq!(remaining(data.path()), [3, 2]);
    store.mark_recorded(&[identity(2)]).unwrap();
    assert_eq!(store.works().unwrap(), [Id(200)]);
}
