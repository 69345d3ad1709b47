//! `inputs`.

use prism_spec::{SpecError, Submission, WireKind, parse_wire};
use serde_json::{Value, json};

fn job(inputs: Value) -> Result<Submission, SpecError> {
    let body = json!({"job": "a", "command": ["x"], "volumes": ["/data"], "inputs": inputs});
    parse_wire(WireKind::Job, body.to_string())
}

#[test]
fn an_input_is_mounted_under_its_name_by_default() {
    let sent = job(json!(["a/b.csv", "c/d/", {"key": "e", "at": "/f"}])).unwrap();
    assert_eq!(
        sent.to_wire()["inputs"],
        json!([{"key": "a/b.csv", "at": "/work/b.csv"}, {"key": "c/d/", "at": "/work/d"}, {"key": "e", "at": "/f"}])
    );
}

#[test]
fn a_key_outside_the_namespace_is_refused() {
    for key in [
        "../lab/a",
        "a/../../../snapshots/",
        "/a",
        "/",
        "s3://b/a",
        "..\\a",
    ] {
        let error = job(json!([key])).unwrap_err().to_string();
        assert!(error.contains("not a valid key"), "{error}");
    }
}

#[test]
fn overlapping_mounts_are_refused() {
    for inputs in [json!(["a/x", "b/x"]), json!(["data/"])] {
        assert!(job(inputs).unwrap_err().to_string().contains("overlap"));
    }
}
