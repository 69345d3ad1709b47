//! `constraints` and `preempt`.

use prism_spec::{
    JobSpec, Submission, parse_file, parse_sandbox_wire, parse_wire, sandbox_to_wire,
};
use serde_json::json;

use crate::workloads::assert_errors;

fn submission(fields: &str) -> Submission {
    let text = format!("command: [x]\n{fields}\n");
    let document = parse_file("a.yaml", text.as_bytes()).unwrap();
    document.resolve(Default::default()).unwrap()
}

fn matches(constraint: &str, value: Option<&str>) -> bool {
    let job = submission(&format!("job: a\nconstraints: {{{constraint}}}"));
    job.spec.attached.placement.constraints[0].matches(value)
}

#[test]
fn a_node_must_have_one_of_the_values() {
    let found = [Some("b"), Some("c"), None].map(|value| matches("zone: [a, b]", value));
    assert_eq!(found, [true, false, false]);
}

#[test]
fn a_negated_constraint_matches_a_node_without_the_label() {
    let found = [Some("b"), Some("c"), None].map(|value| matches("zone: {not: b}", value));
    assert_eq!(found, [false, true, true]);
}

#[test]
fn both_names_of_an_architecture_match() {
    assert!(matches("node.arch: amd64", Some("x86_64")));
    assert!(matches("node.arch: aarch64", Some("arm64")));
}

#[test]
fn job_and_sweep_requests_carry_the_rules() {
    for head in ["job: a", "sweep: a\nspace: {n: [1]}"] {
        let rules = "constraints: {zone: [b, a], rack: {not: 1}}\npreempt: true";
        let sent = submission(&format!("{head}\n{rules}"));
        let received = parse_wire(sent.wire_kind(), sent.to_wire().to_string()).unwrap();
        let rules = &received.spec.attached.placement;
        let shown: Vec<String> = rules.constraints.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["rack!=1", "zone in (a, b)"]);
        assert!(rules.preempt);
    }
}

#[test]
fn sandbox_requests_carry_constraints() {
    let spec = parse_sandbox_wire(br#"{"constraints": {"a": "b"}}"#).unwrap();
    assert_eq!(sandbox_to_wire(&spec)["constraints"], json!({"a": "b"}));
}

#[test]
fn unset_rules_leave_a_jobs_encodings_unchanged() {
    let job = submission("job: a\npublish: [80]\nconstraints: {}\npreempt: false");
    assert_eq!(
        json!(job.spec.attached),
        json!({"publish": ["127.0.0.1:80:80"]})
    );
    let body = job.to_wire();
    assert!(body.get("constraints").is_none() && body.get("preempt").is_none());
}

#[test]
fn rules_need_the_full_layout_but_no_staging() {
    let spec = submission("job: a\nconstraints: {a: b}").spec;
    assert_eq!(spec.min_layout(), JobSpec::LAYOUT_COUNT);
    assert!(!spec.needs_staging());
}

#[test]
fn invalid_constraints_are_refused() {
    assert_errors(&[
        ("constraints: [a=b]", "constraints", "{disk: ssd}"),
        ("constraints: {a: []}", "constraints.a", "empty"),
        ("constraints: {a: {is: b}}", "constraints.a", "unknown"),
        ("constraints: {a b: c}", "constraints.a b", "label key"),
    ]);
}
