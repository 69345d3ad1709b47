//! Tests of the `membership` module.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use prism_cluster::internals::FILE;
use prism_cluster::{Authority, Membership};
use prism_pki::{ClusterId, Key};
use prism_runtime::sealed;
use prism_types::{Id, NodeId};

fn founded() -> Membership {
    Membership::found(ClusterId(Id::new(1, 2)), NodeId::new(1, 1), 1_000_000).unwrap()
}

#[test]
fn it_comes_back_and_only_its_owner_reads_it() {
    let dir = tempfile::tempdir().unwrap();
    assert!(Membership::load(dir.path()).unwrap().is_none());
    let mut me = founded();
    me.save(dir.path()).unwrap();
    let mode = fs::metadata(dir.path().join(FILE)).unwrap().permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    let back = Membership::load(dir.path()).unwrap().unwrap();
    assert_eq!(
        (back.cluster, back.node, back.role),
        (me.cluster, me.node, me.role)
    );
    assert_eq!(
        (back.key.pin(), &back.chain, back.life),
        (me.key.pin(), &me.chain, me.life)
    );
    let (a, b) = (me.authority.as_ref().unwrap(), back.authority.unwrap());
    assert_eq!(a.issuer.certificate(), b.issuer.certificate());
    let pin = |authority: &Authority| authority.root_key.as_ref().unwrap().pin();
    assert_eq!((pin(a), &a.root), (pin(&b), &b.root));
    // A renewal replaces it.
    assert!(me.renew_own(2_000_000).unwrap());
    me.save(dir.path()).unwrap();
    let back = Membership::load(dir.path()).unwrap().unwrap();
    assert_eq!(back.life, me.life);
    // A worker signs nothing.
    me.authority = None;
    assert!(!me.renew_own(3_000_000).unwrap());
    me.save(dir.path()).unwrap();
    assert!(
        Membership::load(dir.path())
            .unwrap()
            .unwrap()
            .authority
            .is_none()
    );
}

#[test]
fn damage_a_newer_version_and_parts_of_others_are_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE);
    founded().save(dir.path()).unwrap();
    let good = fs::read(&path).unwrap();
    let refused = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        let why = Membership::load(dir.path()).unwrap_err().to_string();
        assert!(why.contains("identity.json"), "{why}");
        assert!(!why.contains("PRIVATE"), "{why}");
    };
    for at in (0..good.len()).step_by(7) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        refused(&bad);
    }
    let text = String::from_utf8(sealed::unseal(&path, &good).unwrap().to_vec()).unwrap();
    let sealed = |text: String| sealed::seal(text.into_bytes());
    refused(&sealed(text.replace("\"version\": 1", "\"version\": 2")));
    refused(&sealed(text.replace("\"role\"", "\"rolle\"")));
    refused(&sealed("{}".to_owned()));
    let other = Key::generate().unwrap().to_pem();
    let mut json: serde_json::Value = serde_json::from_str(&text).unwrap();
    for key in ["/key", "/authority/key", "/authority/root_key"] {
        let own = std::mem::replace(json.pointer_mut(key).unwrap(), other.clone().into());
        refused(&sealed(json.to_string()));
        *json.pointer_mut(key).unwrap() = own;
    }
    json["chain"] = serde_json::json!([]);
    refused(&sealed(json.to_string()));
}
