//! Tests of the `output::find` module.

use prism_spec::internals::{A_LIST, BEHIND_TEXT};
use prism_spec::{TrailingObject, last_object, last_object_for, last_with, object_beside_text};

#[track_caller]
fn is(output: &str, json: &str) {
    let TrailingObject::Object(found) = last_object(output.as_bytes()) else {
        panic!("{output}");
    };
    assert_eq!(found.text, json, "{output}");
}

#[test]
fn the_last_of_several_is_found_among_all_else() {
    is("{\"a\": 1}\n{\"a\": 2}\nbye\n", "{\"a\":2}");
    is("{\"a\": 1}\nwarning: {\n[1]\n\"x\"\n3\n\n", "{\"a\":1}");
    is("{\"a\": 1}\r\n{\"b\": NaN}\r\n", "{\"b\":null}");
    is("\rEpoch 1: 100%|##| 5/5 [9it/s]{\"a\": 1}\n", "{\"a\":1}");
    is("\x1b[32m{\"a\": 1}\x1b[0m\n", "{\"a\":1}");
    is("\u{feff}{\"a\": 1}\n", "{\"a\":1}");
    is("  1%\r 99%\r{\"a\": 1}", "{\"a\":1}");
    is("\x1b[2K\x1b[1G{\"a\": 1}\n", "{\"a\":1}");
    is(
        &format!("{{\"a\": 1}}\n{}", "saving part\n".repeat(10_000)),
        "{\"a\":1}",
    );
}

#[test]
fn a_field_is_that_of_the_last_object_which_has_it() {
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
fn an_item_of_a_list_is_no_result() {
    for folded in ["[{'x': 1},\n {'x': 2}]\n", "[{'x': 1,\n  'y': 2}]\n"] {
        assert_eq!(
            last_object(folded.as_bytes()),
            TrailingObject::Broken(A_LIST.into())
        );
    }
    assert_eq!(
        last_object(b"[{\"x\": 1}, {\"x\": 2}]\n"),
        TrailingObject::Broken(A_LIST.into())
    );
    let list = "[\n  {\n    \"x\": 1\n  },\n  {\n    \"x\": 2\n  }\n]\n";
    assert!(
        matches!(last_object(list.as_bytes()), TrailingObject::Broken(why) if why.contains("a list"))
    );
    is(&format!("10%\r100%{{\"a\": 1}}\n{list}"), "{\"a\":1}");
}

#[test]
fn it_may_have_several_lines() {
    is("{\"a\": 1}\nvoid f()\n{\n}\n", "{\"a\":1}");
    is(
        "begin\n{\n  \"a\": {\n    \"b\": 1\n  },\n  \"c\": [\n    {\n      \"d\": 2\n    }\n  ]\n}\ndone\n",
        "{\"a\":{\"b\":1},\"c\":[{\"d\":2}]}",
    );
    is("{'a': 1,\n 'b': {'c': 2}}\n", "{\"a\":1,\"b\":{\"c\":2}}");
}

#[test]
fn no_part_of_one_behind_a_label_is_the_result() {
    let labelled = "Result: {\n  \"folds\": [\n    {\n      \"acc\": 2\n    }\n  ]\n}\n";
    assert_eq!(
        last_object(labelled.as_bytes()),
        TrailingObject::Broken(BEHIND_TEXT.into())
    );
    is(&format!("{{\"a\": 1}}\n{labelled}"), "{\"a\":1}");
}

#[test]
fn json_is_whole_however_it_is_spread_over_lines() {
    for output in [
        "{\"r\":[\n{\"a\":\"}\\\"\"},\n{\"a\":2}\n]}\n",
        "{\"r\":[{\"a\":\"}\\\"\"},\n{\"a\":2}]}\n",
        "{\n\"r\": [\n{\n\"a\": \"}\\\"\"\n},\n{\n\"a\": 2\n}\n]\n}\ndone\n",
    ] {
        is(output, r#"{"r":[{"a":"}\""},{"a":2}]}"#);
    }
    assert_eq!(
        last_object(b"[\n{\"a\":1},\n{\"a\":2}\n]\n"),
        TrailingObject::Broken(A_LIST.into())
    );
}

#[test]
fn wherever_a_long_one_is_cut_no_part_of_it_seems_whole() {
    let row = "    {\n      \"a\": 1\n    }";
    let output = format!("{{\n  \"r\": [\n{}\n  ]\n}}\n", [row; 300].join(",\n"));
    for cut in 1..80 {
        let found = last_object(&output.as_bytes()[cut..]);
        assert!(
            !matches!(found, TrailingObject::Object(o) if o.is_whole),
            "{cut}"
        );
    }
}

#[test]
fn one_beside_text_is_seen_above_other_lines() {
    let beside = object_beside_text(b"{\"a\":1}\n{\"b\":5}done\ntook 3 s\n");
    assert_eq!(beside.as_deref(), Some("{\"b\":5}done"));
    assert_eq!(
        object_beside_text(b"with {\"b\":5}\n{\"a\":1}\nbye\n"),
        None
    );
}

#[test]
fn text_that_was_cut_or_has_braces_costs_nothing_in_silence() {
    is(r#"{"t": "a\ud83d\u4f60"}"#, "{\"t\":\"a\u{fffd}\u{4f60}\"}");
    assert!(object_beside_text(br#"it is \boxed{4}{"score": 1}"#).is_some());
    assert_eq!(
        last_object(br#"{"a":1,"t":"cu"#),
        TrailingObject::Broken("it is incomplete".into())
    );
}

#[test]
fn a_part_of_one_is_known_as_such() {
    let end = "    {\n      \"epoch\": 1\n    }\n  ]\n}\n";
    let whole = |output: &str| match last_object(output.as_bytes()) {
        TrailingObject::Object(found) => found.is_whole,
        other => panic!("{other:?}"),
    };
    assert!(!whole(end));
    assert!(whole(&format!("{{\n  \"history\": [\n{end}")));
}

#[test]
fn json_comes_before_what_only_python_reads() {
    is("{\"acc\": 0.9}\n{'lr': 0.1}\n", "{\"acc\":0.9}");
    is("{'acc': 0.9}\n", "{\"acc\":0.9}");
}

#[test]
fn a_later_dict_with_the_metric_comes_before_json() {
    let output = b"{\"acc\": 0.7, \"epoch\": 3}\n{'acc': 0.9, 'best': 2}\n";
    let text = |metric| match last_object_for(output, Some(metric)) {
        TrailingObject::Object(found) => found.text,
        other => panic!("{other:?}"),
    };
    assert_eq!(text("acc"), r#"{"acc":0.9,"best":2}"#);
    assert_eq!(text("epoch"), r#"{"acc":0.7,"epoch":3}"#);
}

#[test]
fn what_r_prints_is_read() {
    for end in [
        r#"[1] "{\"n\":2,\"ok\":true}""#,
        r#"{"n": 2 , "ok": TRUE }"#,
    ] {
        let found = last_object(format!("{{\"n\": 1}}\n{end}\n").as_bytes());
        let is_it = matches!(&found, TrailingObject::Object(o) if o.text == r#"{"n":2,"ok":true}"#);
        assert!(is_it, "{end}: {found:?}");
    }
}

#[test]
fn no_earlier_value_stands_in_for_one_in_a_line_that_cannot_be_read() {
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
fn later_text_with_braces_takes_no_field_from_a_beam() {
    let found = last_object_for(b"{\"acc\": 1, \"f1\": 2}\nconfig: {a: 1}\n", Some("acc"));
    assert!(matches!(found, TrailingObject::Object(o) if o.text == r#"{"acc":1,"f1":2}"#));
}

#[test]
fn a_run_that_diverges_does_not_keep_its_earlier_value() {
    for end in ["nan", "-nan", "inf", "-inf", "None", "tensor(nan)"] {
        is(
            &format!("{{\"loss\": 0.1}}\n{{\"loss\": {end}}}\n"),
            "{\"loss\":null}",
        );
    }
}

#[test]
fn what_looks_like_one_is_told() {
    assert_eq!(
        last_object(b"{acc: 0.9}\n"),
        TrailingObject::Broken("invalid syntax at: acc: 0.9}".into())
    );
    assert_eq!(last_object(b"nothing\n}\n"), TrailingObject::None);
    assert_eq!(last_object(b""), TrailingObject::None);
}

#[test]
fn code_with_many_braces_takes_no_longer_than_it_is_long() {
    let code = "  if (x) { y(); }\n}\n".repeat(100_000);
    assert_eq!(last_object(code.as_bytes()), TrailingObject::None);
}
