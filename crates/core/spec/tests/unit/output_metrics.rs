//! Tests of the `output::metrics` module.

use prism_spec::MetricScanner;

#[test]
fn an_object_on_several_lines_is_one_step() {
    let output = "{\n  \"all\": [\n    {\"acc\": 7}\n  ],\n  \"acc\": 1\n}\nif (x) {\n{'acc': 2,\n 'b': {'c': 0}}\n{\n{\"acc\": 3, \"s\": \"{\"}\n";
    let found = MetricScanner::new("acc").feed(output.as_bytes());
    let steps: Vec<_> = found.iter().map(|p| (p.step, p.value)).collect();
    assert_eq!(steps, [(1, 1.0), (2, 2.0), (3, 3.0)]);
}
