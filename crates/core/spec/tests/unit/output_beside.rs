//! Tests of the `output::beside` module.

use prism_spec::{last_embedded_metric, last_plain_text_metric};

#[test]
fn detects_a_different_plain_text_value_but_not_a_rounded_one() {
    let is_detected = |end: &str| {
        let output = format!("{{\"acc\": 0.5678}}\n{end}\n");
        last_plain_text_metric(output.as_bytes(), "acc", 0.5678).is_some()
    };
    let other = [
        "OrderedDict([('acc', 0.9)])",
        r#""{\"acc\": 0.9}""#,
        "Best acc: 0.9.",
    ];
    assert_eq!(other.map(is_detected), [true; 3]);
    let same = [
        "acc=0.57",
        "acc 56.8%",
        "acc 5.7e-1",
        "train_acc=0.9",
        "acc is fine",
        "",
    ];
    assert_eq!(same.map(is_detected), [false; 6]);
}

#[test]
fn detects_an_embedded_object_but_not_a_nested_one() {
    let value = |output: &str| Some(last_embedded_metric(output.as_bytes(), "acc")?.1);
    for embedded in [
        "Final: {'acc': 2}\n",
        "[\n  {\n    \"acc\": 2\n  }\n]\n",
        "{\"acc\": 2} (best)\nbye\n",
        "{\"acc\": 1}\r\nResults: {\r\n  \"acc\": 2\r\n}\r\n",
    ] {
        assert_eq!(value(embedded).as_deref(), Some("2"), "{embedded}");
    }
    for not_embedded in [
        "x {'acc': 2}\n{'acc': 3}\n",
        "{\n \"test\": {\"acc\": 2}\n}\n",
        "} 'acc': {",
    ] {
        assert_eq!(value(not_embedded), None, "{not_embedded}");
    }
}
