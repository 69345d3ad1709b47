//! Tests of the `rotation` module.

use std::collections::BTreeSet;

use prism_cluster::internals::{RotationStatus, RotationStep, standing, todo};
use prism_cluster::{Membership, unix_now};
use prism_pki::{ClusterId, Pin, Root};
use prism_state::{RootRecord, RotationRecord};
use prism_types::{Id, NodeId, TimeMs};

fn record(old: u8, new: u8, ended: bool) -> RotationRecord {
    let root = |n: u8| RootRecord {
        certificate: vec![n],
        pin: [n; 32],
    };
    RotationRecord {
        old: root(old),
        new: root(new),
        started: TimeMs(0),
        moved: BTreeSet::new(),
        ended: ended.then_some(TimeMs(1)),
        earlier: Vec::new(),
    }
}

fn me(root: u8, keys: &[u8], both: bool, trusted: &[u8]) -> RotationStatus {
    let pins = |all: &[u8]| all.iter().map(|n| Pin([*n; 32])).collect::<Vec<_>>();
    RotationStatus {
        root: Pin([root; 32]),
        keys: pins(keys),
        both,
        trusted: pins(trusted).into_iter().collect(),
    }
}

#[test]
fn each_standing_has_one_next_step_and_the_last_has_none() {
    let fetch = |n: u8| RotationStep::Fetch(Pin([n; 32]));
    let table = [
        // Under way: 1 to 2.
        (me(1, &[1], false, &[1]), false, fetch(2)),
        (me(1, &[1, 2], false, &[1]), false, RotationStep::TakeOver),
        (me(2, &[2, 1], true, &[1, 2]), false, RotationStep::Nothing),
        // It joined in between.
        (me(2, &[2], false, &[1, 2]), false, fetch(1)),
        (
            me(2, &[2, 1], false, &[1, 2]),
            false,
            RotationStep::TakeOver,
        ),
        // The one before was given up for this one.
        (me(3, &[3, 1], true, &[1, 3]), false, fetch(2)),
        (
            me(3, &[3, 1, 2], true, &[1, 3]),
            false,
            RotationStep::TakeOver,
        ),
        // Over.
        (me(2, &[2, 1], true, &[1, 2]), true, RotationStep::Forget),
        (me(2, &[2], false, &[1, 2]), true, RotationStep::Forget),
        (me(2, &[2], false, &[2]), true, RotationStep::Nothing),
        // The key of the next root is there before its change has begun: it stays.
        (me(2, &[2, 3], false, &[2]), true, RotationStep::Nothing),
        (me(2, &[2, 1, 3], true, &[1, 2]), true, RotationStep::Forget),
        (me(1, &[1, 2], false, &[1]), true, RotationStep::TakeOver),
        (me(1, &[1], false, &[1]), true, RotationStep::LeftBehind),
    ];
    for (standing, ended, wanted) in table {
        let found = todo(&standing, &record(1, 2, ended));
        assert_eq!(found, wanted, "{standing:?} {ended}");
    }
}

/// Killed after any step, it goes on from what it kept; and at each step its certificate is good under the old root, until that goes.
#[test]
fn every_step_is_found_again_and_leaves_certificates_that_both_roots_stand_behind() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ClusterId(Id::new(1, 2));
    let now = unix_now();
    let mut me = Membership::found(cluster, NodeId::new(1, 1), now).unwrap();
    me.save(dir.path()).unwrap();
    let again = || Membership::load(dir.path()).unwrap().unwrap();
    let next = Root::found(cluster, prism_pki::Lifetime::decade(now)).unwrap();
    let as_record = |certificate: &[u8], pin: Pin| RootRecord {
        certificate: certificate.to_vec(),
        pin: pin.0,
    };
    let old = me.authority.as_ref().unwrap().root_key.as_ref().unwrap();
    let mut rotation = RotationRecord {
        old: as_record(old.certificate(), old.pin()),
        new: as_record(next.certificate(), next.pin()),
        ..record(1, 2, false)
    };
    let is_good = |me: &Membership, root: &RootRecord| {
        let trust =
            prism_pki::TrustStore::new(cluster, std::slice::from_ref(&root.certificate)).unwrap();
        let chain: Vec<_> = me.chain.iter().map(|c| c.clone().into()).collect();
        trust.is_beneath(&root.certificate, &chain, now)
    };
    assert!(is_good(&me, &rotation.old) && !is_good(&me, &rotation.new));
    me.authority.as_mut().unwrap().others.push(next);
    me.save(dir.path()).unwrap();
    let mut me = again();
    assert_eq!(
        todo(&standing(&me).unwrap(), &rotation),
        RotationStep::TakeOver
    );
    me.take_over(&rotation, now).unwrap();
    me.save(dir.path()).unwrap();
    let mut me = again();
    assert_eq!(
        todo(&standing(&me).unwrap(), &rotation),
        RotationStep::Nothing
    );
    assert!(is_good(&me, &rotation.old) && is_good(&me, &rotation.new));
    rotation.ended = Some(TimeMs(1));
    assert_eq!(
        todo(&standing(&me).unwrap(), &rotation),
        RotationStep::Forget
    );
    me.forget(&rotation, now).unwrap();
    me.save(dir.path()).unwrap();
    let me = again();
    assert_eq!(
        todo(&standing(&me).unwrap(), &rotation),
        RotationStep::Nothing
    );
    assert!(!is_good(&me, &rotation.old) && is_good(&me, &rotation.new));
    assert!(me.authority.unwrap().others.is_empty());
}
