//! Tests of the `mirror` module.

use prism_etcd::Config;
use prism_etcd::internals::{
    ApplyOutcome, Entry, HeadOperation, HeadRecord, Mirror, Position, prepare_home,
};
use prism_store::{Batch, HistoryLimits, Revision, Table};
use prism_store_disk::LoadedTable;

fn entry(version: i64, revision: u64, operation: HeadOperation) -> Entry {
    let batches = match operation {
        HeadOperation::Commits(..) => vec![Batch::new().put("k", version.to_string())],
        _ => Vec::new(),
    };
    Entry {
        version,
        head: HeadRecord {
            revision,
            fence: 1,
            what: operation,
            ..HeadRecord::default()
        },
        batches,
        chunked: Vec::new(),
    }
}

#[test]
fn entries_apply_once_in_order_and_gaps_are_detected() {
    let mirror = mirror_at(Position::default());
    assert_eq!(
        mirror.apply(5, &entry(1, 0, HeadOperation::Granted)),
        ApplyOutcome::Applied
    );
    let commits = || HeadOperation::Commits(1, Vec::new());
    assert_eq!(
        mirror.apply(7, &entry(2, 1, commits())),
        ApplyOutcome::Applied
    );
    assert_eq!(
        mirror.apply(7, &entry(2, 1, commits())),
        ApplyOutcome::Applied
    );
    assert_eq!(
        mirror.table.status(true).revision,
        Revision(1),
        "applied once"
    );
    assert_eq!(mirror.apply(9, &entry(4, 3, commits())), ApplyOutcome::Gap);
    assert_eq!((mirror.version(), mirror.etcd_revision()), (2, 7));
    mirror.confirm_revision(3, 20);
    assert_eq!(
        mirror.etcd_revision(),
        7,
        "it is not current with what it has not"
    );
    mirror.confirm_revision(2, 20);
    assert_eq!(mirror.etcd_revision(), 20);
}

fn position(version: i64, revision: u64) -> Position {
    Position {
        version,
        head: HeadRecord {
            revision,
            ..HeadRecord::default()
        },
        ..Position::default()
    }
}

fn empty() -> LoadedTable {
    Table::new(HistoryLimits::default()).into()
}

fn mirror_at(position: Position) -> Mirror {
    let config = Config::new(["http://127.0.0.1:1"]);
    let home = prepare_home(&config).unwrap().0;
    Mirror::new(config.window, home, empty(), position)
}

#[test]
fn an_etcd_rollback_is_detected() {
    let mirror = mirror_at(position(9, 8));
    let error = mirror.replace(empty(), position(7, 6), 9).unwrap_err();
    assert!(error.contains("older backup"), "{error}");
    assert!(mirror.replace(empty(), Position::default(), 9).is_err());
    assert!(mirror.replace(empty(), position(11, 10), 9).is_ok());
    assert_eq!(mirror.version(), 11);
}

#[test]
fn a_reload_that_the_mirror_has_overtaken_is_discarded() {
    let mirror = mirror_at(position(9, 8));
    assert!(mirror.replace(empty(), position(7, 6), 7).is_ok());
    assert_eq!(mirror.version(), 9);
}
