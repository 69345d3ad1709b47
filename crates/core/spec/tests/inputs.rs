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

#[test]
fn job_inputs_round_trip_beside_bucket_inputs() {
    let best = json!({"sweep": "tune", "best": true, "at": "/model"});
    let sent = job(json!([{"job": "prep"}, "a", best])).unwrap();
    let wire = sent.to_wire();
    assert_eq!(
        wire["inputs"],
        json!([{"key": "a", "at": "/work/a"}, {"job": "prep", "at": "/work/prep"}, best])
    );
    assert_eq!(job(wire["inputs"].clone()).unwrap().spec, sent.spec);
    assert!(sent.spec.dependencies().eq(["prep", "tune"]));
}

#[test]
fn a_malformed_job_input_is_refused() {
    for (inputs, word) in [
        (json!([{"job": "a", "best": true}]), "`best`"),
        (json!([{"job": "a", "key": "b"}]), "exactly one"),
        (json!([{"at": "a"}]), "exactly one"),
        (json!([{"job": "a"}, "a"]), "overlap"),
    ] {
        let error = job(inputs).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }
}

#[test]
fn patterns_among_a_producers_outputs_are_optional() {
    let body = json!({"job": "a", "command": ["x"], "outputs": ["model.pt", "*.png"]});
    let producer = parse_wire(WireKind::Job, body.to_string()).unwrap().spec;
    let reader = job(json!([{"job": "a"}])).unwrap().spec;
    let required = reader.attached.job_inputs[0].required_outputs(&producer);
    assert!(required.eq(["model.pt"]));
}

#[test]
fn an_input_can_neither_hide_an_upload_nor_contain_an_output() {
    let file = |path: &str| json!([{"path": path, "content": "x"}]);
    for (field, value, problem) in [
        ("files", file("data/raw"), Some("would hide")),
        ("files", file("data.csv"), None),
        ("files", file("data/.gitkeep"), None),
        ("outputs", json!(["data/y"]), Some("read-only input")),
        ("outputs", json!(["data"]), Some("read-only input")),
        ("outputs", json!(["database"]), None),
    ] {
        let mut body =
            json!({"job": "b", "command": ["x"], "inputs": [{"job": "a", "at": "data"}]});
        body[field] = value;
        let error = parse_wire(WireKind::Job, body.to_string()).err();
        match (error.map(|it| it.to_string()), problem) {
            (Some(error), Some(word)) => assert!(error.contains(word), "{error}"),
            (error, _) => assert_eq!(error.as_deref(), problem, "{body}"),
        }
    }
}
