//! Tests of `bootstrap`.

use std::fs;

use prism_cluster::bootstrap::{BootstrapState, Promise};
use prism_daemon::internals::{FILE, forget, founds, load, save};
use prism_types::NodeId;

#[test]
fn what_was_promised_comes_back_and_damage_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path();
    assert_eq!(load(data).unwrap(), None);
    let set = [NodeId::new(1, 1), NodeId::new(1, 2)].into();
    let mut kept = BootstrapState {
        epoch: 3,
        promise: Some(Promise { set, epoch: 2 }),
        peers: vec!["h:1".to_owned()],
        founds: false,
    };
    save(data, &kept).unwrap();
    assert_eq!(load(data).unwrap(), Some(kept.clone()));
    assert!(!founds(data).unwrap());
    kept.founds = true;
    save(data, &kept).unwrap();
    assert!(founds(data).unwrap());
    let good = fs::read(data.join(FILE)).unwrap();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        fs::write(data.join(FILE), &bad).unwrap();
        let why = load(data).unwrap_err().to_string();
        assert!(why.contains(FILE), "{why}");
    }
    forget(data).unwrap();
    forget(data).unwrap();
    assert_eq!(load(data).unwrap(), None);
}
