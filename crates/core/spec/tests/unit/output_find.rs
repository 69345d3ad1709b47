//! Tests of the `output::find` module.

use prism_spec::internals::{LEADING_TEXT_ERROR, LIST_ERROR};
use prism_spec::{TrailingObject, embedded_object_line, last_object, last_object_for, last_with};

#[track_caller]
fn assert_last_object(output: &str, json: &str) {
    let TrailingObject::Object(found) = last_object(output.as_bytes()) else {
        panic!("{output}");
    };
    assert_eq!(found.text, json, "{output}");
}

#[test]
fn finds_the_last_object_in_mixed_output() {
    assert_last_object("{\"a\": 1}\n{\"a\": 2}\nbye\n", "{\"a\":2}");
    assert_last_object("{\"a\": 1}\nwarning: {\n[1]\n\"x\"\n3\n\n", "{\"a\":1}");
    assert_last_object("{\"a\": 1}\r\n{\"b\": NaN}\r\n", "{\"b\":null}");
    assert_last_object("\rEpoch 1: 100%|##| 5/5 [9it/s]{\"a\": 1}\n", "{\"a\":1}");
    assert_last_object("\x1b[32m{\"a\": 1}\x1b[0m\n", "{\"a\":1}");
    assert_last_object("\u{feff}{\"a\": 1}\n", "{\"a\":1}");
    assert_last_object("  1%\r 99%\r{\"a\": 1}", "{\"a\":1}");
    assert_last_object("\x1b[2K\x1b[1G{\"a\": 1}\n", "{\"a\":1}");
    assert_last_object(
        &format!("{{\"a\": 1}}\n{}", "saving part\n".repeat(10_000)),
        "{\"a\":1}",
    );
}

#[test]
fn reads_a_field_from_the_last_object_that_has_it() {
    let output = b"{\"loss\": 0.5}\nepoch 2\n{\"loss\": 0.25}\n{\"saved\": \"loss\"}\nbye\n";
    assert_eq!(last_with(output, "loss").as_deref(), Some("0.25"));
    assert_eq!(last_with(output, "saved").as_deref(), Some("\"loss\""));
    assert_eq!(last_with(output, "accuracy"), None);
    assert_eq!(
        last_with(br#"{"val": {"acc": 1}}"#, "val.acc").as_deref(),
        Some("1")
    );
    let diverged = b"{\"loss\": 0.5}\n{\"loss\": NaN}\n";
    assert_eq!(last_with(diverged, "loss").as_deref(), Some("null"));
}

#[test]
fn a_list_item_is_not_a_result() {
    for folded in ["[{'x': 1},\n {'x': 2}]\n", "[{'x': 1,\n  'y': 2}]\n"] {
        assert_eq!(
            last_object(folded.as_bytes()),
            TrailingObject::Invalid(LIST_ERROR.into())
        );
    }
    assert_eq!(
        last_object(b"[{\"x\": 1}, {\"x\": 2}]\n"),
        TrailingObject::Invalid(LIST_ERROR.into())
    );
    let list = "[\n  {\n    \"x\": 1\n  },\n  {\n    \"x\": 2\n  }\n]\n";
    assert!(
        matches!(last_object(list.as_bytes()), TrailingObject::Invalid(why) if why.contains("a list"))
    );
    assert_last_object(&format!("10%\r100%{{\"a\": 1}}\n{list}"), "{\"a\":1}");
}

#[test]
fn finds_multiline_objects() {
    assert_last_object("{\"a\": 1}\nvoid f()\n{\n}\n", "{\"a\":1}");
    assert_last_object(
        "begin\n{\n  \"a\": {\n    \"b\": 1\n  },\n  \"c\": [\n    {\n      \"d\": 2\n    }\n  ]\n}\ndone\n",
        "{\"a\":{\"b\":1},\"c\":[{\"d\":2}]}",
    );
    assert_last_object("{'a': 1,\n 'b': {'c': 2}}\n", "{\"a\":1,\"b\":{\"c\":2}}");
}

#[test]
fn ignores_objects_nested_in_a_labelled_object() {
    let labelled = "Result: {\n  \"folds\": [\n    {\n      \"acc\": 2\n    }\n  ]\n}\n";
    assert_eq!(
        last_object(labelled.as_bytes()),
        TrailingObject::Invalid(LEADING_TEXT_ERROR.into())
    );
    assert_last_object(&format!("{{\"a\": 1}}\n{labelled}"), "{\"a\":1}");
}

#[test]
fn parses_json_with_any_line_breaks() {
    for output in [
        "{\"r\":[\n{\"a\":\"}\\\"\"},\n{\"a\":2}\n]}\n",
        "{\"r\":[{\"a\":\"}\\\"\"},\n{\"a\":2}]}\n",
        "{\n\"r\": [\n{\n\"a\": \"}\\\"\"\n},\n{\n\"a\": 2\n}\n]\n}\ndone\n",
    ] {
        assert_last_object(output, r#"{"r":[{"a":"}\""},{"a":2}]}"#);
    }
    assert_eq!(
        last_object(b"[\n{\"a\":1},\n{\"a\":2}\n]\n"),
        TrailingObject::Invalid(LIST_ERROR.into())
    );
}

#[test]
fn a_truncated_object_never_appears_complete() {
    let row = "    {\n      \"a\": 1\n    }";
    let output = format!("{{\n  \"r\": [\n{}\n  ]\n}}\n", [row; 300].join(",\n"));
    for cut in 1..80 {
        let found = last_object(&output.as_bytes()[cut..]);
        assert!(
            !matches!(found, TrailingObject::Object(o) if o.is_complete),
            "{cut}"
        );
    }
}

#[test]
fn finds_an_embedded_object_before_other_lines() {
    let embedded = embedded_object_line(b"{\"a\":1}\n{\"b\":5}done\ntook 3 s\n");
    assert_eq!(embedded.as_deref(), Some("{\"b\":5}done"));
    assert_eq!(
        embedded_object_line(b"with {\"b\":5}\n{\"a\":1}\nbye\n"),
        None
    );
}

#[test]
fn truncation_and_stray_braces_do_not_silently_lose_results() {
    assert_last_object(r#"{"t": "a\ud83d\u4f60"}"#, "{\"t\":\"a\u{fffd}\u{4f60}\"}");
    assert!(embedded_object_line(br#"it is \boxed{4}{"score": 1}"#).is_some());
    assert_eq!(
        last_object(br#"{"a":1,"t":"cu"#),
        TrailingObject::Invalid("it is incomplete".into())
    );
}

#[test]
fn a_fragment_is_marked_incomplete() {
    let end = "    {\n      \"epoch\": 1\n    }\n  ]\n}\n";
    let is_complete = |output: &str| match last_object(output.as_bytes()) {
        TrailingObject::Object(found) => found.is_complete,
        other => panic!("{other:?}"),
    };
    assert!(!is_complete(end));
    assert!(is_complete(&format!("{{\n  \"history\": [\n{end}")));
}

#[test]
fn json_takes_precedence_over_python_dicts() {
    assert_last_object("{\"acc\": 0.9}\n{'lr': 0.1}\n", "{\"acc\":0.9}");
    assert_last_object("{'acc': 0.9}\n", "{\"acc\":0.9}");
}

#[test]
fn a_later_dict_with_the_metric_overrides_json() {
    let output = b"{\"acc\": 0.7, \"epoch\": 3}\n{'acc': 0.9, 'best': 2}\n";
    let text = |metric| match last_object_for(output, Some(metric)) {
        TrailingObject::Object(found) => found.text,
        other => panic!("{other:?}"),
    };
    assert_eq!(text("acc"), r#"{"acc":0.9,"best":2}"#);
    assert_eq!(text("epoch"), r#"{"acc":0.7,"epoch":3}"#);
}

#[test]
fn parses_r_output() {
    for end in [
        r#"[1] "{\"n\":2,\"ok\":true}""#,
        r#"{"n": 2 , "ok": TRUE }"#,
    ] {
        let found = last_object(format!("{{\"n\": 1}}\n{end}\n").as_bytes());
        let is_expected =
            matches!(&found, TrailingObject::Object(o) if o.text == r#"{"n":2,"ok":true}"#);
        assert!(is_expected, "{end}: {found:?}");
    }
}

#[test]
fn an_invalid_line_does_not_fall_back_to_an_earlier_metric() {
    for (end, value) in [
        (r#"{"loss": , "n": 2}"#, r#""""#),
        (r#"{"loss": 0,5, "n": 2}"#, r#""0,5""#),
        ("{'loss': 0.5, 'net': Net}", "0.5"),
        ("{'best': {'loss': 0.5}, 'net': Net}", "0.1"),
    ] {
        let output = format!("{{\"loss\": 0.1}}\n{end}\n");
        let found = last_object_for(output.as_bytes(), Some("loss"));
        assert!(
            matches!(&found, TrailingObject::Object(o) if o.text == format!("{{\"loss\":{value}}}")),
            "{end}: {found:?}"
        );
    }
}

#[test]
fn later_text_with_braces_does_not_drop_fields() {
    let found = last_object_for(b"{\"acc\": 1, \"f1\": 2}\nconfig: {a: 1}\n", Some("acc"));
    assert!(matches!(found, TrailingObject::Object(o) if o.text == r#"{"acc":1,"f1":2}"#));
}

#[test]
fn a_run_that_diverges_does_not_keep_its_earlier_value() {
    for end in ["nan", "-nan", "inf", "-inf", "None", "tensor(nan)"] {
        assert_last_object(
            &format!("{{\"loss\": 0.1}}\n{{\"loss\": {end}}}\n"),
            "{\"loss\":null}",
        );
    }
}

#[test]
fn reports_an_invalid_object() {
    assert_eq!(
        last_object(b"{acc: 0.9}\n"),
        TrailingObject::Invalid("invalid syntax at: acc: 0.9}".into())
    );
    assert_eq!(last_object(b"nothing\n}\n"), TrailingObject::None);
    assert_eq!(last_object(b""), TrailingObject::None);
}

#[test]
fn scans_many_braces_in_linear_time() {
    let code = "  if (x) { y(); }\n}\n".repeat(100_000);
    assert_eq!(last_object(code.as_bytes()), TrailingObject::None);
}
