//! Tests of the `mirror` module.

use prism_etcd::internals::{ApplyOutcome, Entry, HeadOperation, HeadRecord, Mirror, Position};
use prism_store::{Batch, HistoryLimits, Revision, Table};

fn entry(version: i64, revision: u64, what: HeadOperation) -> Entry {
    let batches = match what {
        HeadOperation::Commits(..) => vec![Batch::new().put("k", version.to_string())],
        _ => Vec::new(),
    };
    Entry {
        version,
        head: HeadRecord {
            revision,
            fence: 1,
            what,
            ..HeadRecord::default()
        },
        batches,
        parted: Vec::new(),
    }
}

#[test]
fn entries_are_applied_in_order_and_once_and_a_gap_is_seen() {
    let window = HistoryLimits::default();
    let mirror = Mirror::new(window, Table::new(window), Position::default());
    assert_eq!(
        mirror.apply(5, &entry(1, 0, HeadOperation::Granted)),
        ApplyOutcome::Yes
    );
    let commits = || HeadOperation::Commits(1, Vec::new());
    assert_eq!(mirror.apply(7, &entry(2, 1, commits())), ApplyOutcome::Yes);
    assert_eq!(mirror.apply(7, &entry(2, 1, commits())), ApplyOutcome::Yes);
    assert_eq!(
        mirror.table.status(true).revision,
        Revision(1),
        "applied once"
    );
    assert_eq!(mirror.apply(9, &entry(4, 3, commits())), ApplyOutcome::Gap);
    assert_eq!((mirror.version(), mirror.etcd()), (2, 7));
    mirror.current(3, 20);
    assert_eq!(mirror.etcd(), 7, "it is not current with what it has not");
    mirror.current(2, 20);
    assert_eq!(mirror.etcd(), 20);
}

#[test]
fn an_etcd_that_was_set_back_is_noticed() {
    let window = HistoryLimits::default();
    let at = |version, revision| Position {
        version,
        head: HeadRecord {
            revision,
            ..HeadRecord::default()
        },
        ..Position::default()
    };
    let mirror = Mirror::new(window, Table::new(window), at(9, 8));
    let older = mirror.replace(Table::new(window), at(7, 6)).unwrap_err();
    assert!(older.contains("older backup"), "{older}");
    assert!(
        mirror
            .replace(Table::new(window), Position::default())
            .is_err()
    );
    assert!(mirror.replace(Table::new(window), at(11, 10)).is_ok());
    assert_eq!(mirror.version(), 11);
}
