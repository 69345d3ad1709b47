//! Tests of the `json` module.

use prism_etcd::internals::{LEVEL, OPERATIONS, Operations, TxnCondition, transaction};

#[test]
fn many_operations_are_nested_as_deep_as_they_must() {
    let with = |count: usize| {
        let mut operations = Operations::default();
        for n in 0..count {
            operations.put(format!("k{n}").as_bytes(), &[b"a", b"b"], 0);
        }
        let holds = [
            TxnCondition::Version(b"h", 3),
            TxnCondition::Changed(b"l", 4),
        ];
        let body = transaction(&holds, operations, Some((b"h", b"v")), &[b"h", b"l"]);
        let value: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(value["compare"][1]["mod_revision"], "4");
        assert_eq!(value["failure"].as_array().unwrap().len(), 2);
        value["success"].as_array().unwrap().clone()
    };
    assert_eq!(with(0).len(), 1);
    assert_eq!(with(LEVEL).len(), LEVEL + 1);
    let nested = with(OPERATIONS);
    assert_eq!(nested.len(), LEVEL + 1);
    let inner = nested[0]["request_txn"]["success"].as_array().unwrap();
    assert_eq!(inner.len(), LEVEL);
    assert_eq!(inner[0]["request_put"]["value"], "YWI=");
}
