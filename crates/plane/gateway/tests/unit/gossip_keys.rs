//! Tests of `gossip_keys`.

use prism_gateway::KeyName;
use prism_gateway::internals::{lacking, parse, ready, view};
use prism_state::GossipRecord;
use prism_types::NodeId;

#[test]
fn a_step_waits_for_every_server_and_names_those_that_lack_it() {
    let (old, new) = ([1; 4], [2; 4]);
    let holder = |n: u128, name: &str, keys: Option<Vec<KeyName>>| {
        (NodeId::new(1, n), Some(name.parse().unwrap()), keys)
    };
    let all = vec![
        holder(1, "s1", Some(vec![old, new])),
        holder(2, "s2", Some(vec![old])),
        holder(3, "s3", None),
    ];
    let has = |keys: &[KeyName]| keys.contains(&new);
    assert_eq!(lacking(&all, has), ["s2", "s3 (no answer)"]);
    assert!(ready(&all, "no", has).is_err());
    assert!(ready(&all[..1].to_vec(), "no", has).is_ok());
    let record = GossipRecord {
        revision: 4,
        keys: vec![old, new],
        sealed: vec![1],
    };
    let shown = view(&record, all);
    assert_eq!((shown.keys[0].have, shown.keys[1].have), (2, 1));
    assert!(shown.keys[0].primary && !shown.keys[1].primary);
    assert_eq!(shown.keys[1].id, "02020202");
}

#[test]
fn names_of_keys_are_eight_digits() {
    assert_eq!(parse("0a0B0c0d"), Some([10, 11, 12, 13]));
    for bad in [
        "",
        "0a0b0c0",
        "0a0b0c0d0",
        "+a0b0c0d",
        "0x0b0c0d",
        "zzzzzzzz",
        "ａ0a0b0c",
    ] {
        assert_eq!(parse(bad), None, "{bad}");
    }
}
