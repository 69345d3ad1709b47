//! Tests of `on_etcd`.

use std::fs;
use std::path::Path;

use prism_daemon::NodeError;
use prism_daemon::internals::{BackendKind, BackendMarker, RECORD, keep, kept, own_state};
use prism_pki::ClusterId;

fn cluster(n: u128) -> ClusterId {
    ClusterId(prism_types::Id::new(1, n))
}

fn before(n: u128, begun: bool) -> Option<BackendMarker> {
    Some(BackendMarker {
        store: BackendKind::Etcd,
        prefix: "/p/".to_owned(),
        cluster: cluster(n),
        begun,
    })
}

#[test]
fn a_directory_takes_up_its_own_state_and_no_other() {
    let own = |kept, joined: Option<u128>, found: Option<u128>| {
        let (joined, found) = (joined.map(cluster), found.map(cluster));
        own_state(Path::new("/d"), kept, "/p/", joined, found)
    };
    let fresh = own(None, None, None).unwrap();
    assert!(!fresh.begun);
    // A crash before, and after, its first write.
    assert_eq!(own(Some(fresh.clone()), None, None).unwrap(), fresh);
    let going = own(before(1, false), None, Some(1)).unwrap();
    assert_eq!(Some(going.clone()), before(1, true));
    assert_eq!(own(before(1, true), Some(1), Some(1)).unwrap(), going);
    // One that has joined.
    assert_eq!(own(None, Some(1), Some(1)).unwrap(), going);
    for (kept, joined, found, says) in [
        (None, None, Some(2), "--join"),
        (None, Some(1), Some(2), "holds the state of cluster"),
        (None, Some(1), None, "no cluster state"),
        (
            before(1, false),
            None,
            Some(2),
            "holds the state of cluster",
        ),
        (before(1, true), None, None, "no cluster state"),
        (
            before(1, true),
            Some(1),
            Some(2),
            "holds the state of cluster",
        ),
    ] {
        let why = own(kept, joined, found).unwrap_err();
        assert!(matches!(why, NodeError::ForeignState(_)), "{why}");
        assert!(why.to_string().contains(says), "{why}");
    }
    let why = own_state(Path::new("/d"), before(1, true), "/q/", None, None).unwrap_err();
    assert!(why.to_string().contains("prefix is /p/"), "{why}");
}

#[test]
fn what_is_kept_reads_back_and_damage_is_told() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(kept(dir.path()).unwrap(), None);
    let record = before(3, true).unwrap();
    keep(dir.path(), &record).unwrap();
    assert_eq!(kept(dir.path()).unwrap(), Some(record));
    let path = dir.path().join(RECORD);
    let good = fs::read(&path).unwrap();
    for at in 0..good.len() {
        let mut turned = good.clone();
        turned[at] ^= 4;
        fs::write(&path, &turned).unwrap();
        let why = kept(dir.path()).unwrap_err();
        assert_eq!(
            why.code(),
            prism_types::Fault::DataDamaged.as_code(),
            "{at}"
        );
    }
}
