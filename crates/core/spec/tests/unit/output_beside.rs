//! Tests of the `output::beside` module.

use prism_spec::{last_beside_text, last_in_words};

#[test]
fn another_number_in_words_is_known_and_the_same_one_rounded_is_not() {
    let is_named = |end: &str| {
        let output = format!("{{\"acc\": 0.5678}}\n{end}\n");
        last_in_words(output.as_bytes(), "acc", 0.5678).is_some()
    };
    let other = [
        "OrderedDict([('acc', 0.9)])",
        r#""{\"acc\": 0.9}""#,
        "Best acc: 0.9.",
    ];
    assert_eq!(other.map(is_named), [true; 3]);
    let same = [
        "acc=0.57",
        "acc 56.8%",
        "acc 5.7e-1",
        "train_acc=0.9",
        "acc is fine",
        "",
    ];
    assert_eq!(same.map(is_named), [false; 6]);
}

#[test]
fn a_last_object_beside_other_text_is_known_and_a_part_of_one_is_not() {
    let value = |output: &str| Some(last_beside_text(output.as_bytes(), "acc")?.1);
    for beside in [
        "Final: {'acc': 2}\n",
        "[\n  {\n    \"acc\": 2\n  }\n]\n",
        "{\"acc\": 2} (best)\nbye\n",
        "{\"acc\": 1}\r\nResults: {\r\n  \"acc\": 2\r\n}\r\n",
    ] {
        assert_eq!(value(beside).as_deref(), Some("2"), "{beside}");
    }
    for own in [
        "x {'acc': 2}\n{'acc': 3}\n",
        "{\n \"test\": {\"acc\": 2}\n}\n",
        "} 'acc': {",
    ] {
        assert_eq!(value(own), None, "{own}");
    }
}
