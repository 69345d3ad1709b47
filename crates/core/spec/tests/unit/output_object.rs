//! Tests of the `output::object` module.

use prism_spec::Object;
use prism_spec::internals::parse;

#[track_caller]
fn assert_parses(text: &str, json: &str, is_json: bool) {
    let text_of = |text: &str| text.to_owned();
    let expected = Object {
        is_complete: true,
        skip_reason: None,
        text: text_of(json),
        is_json,
    };
    assert_eq!(parse(text), Ok(expected), "{text}");
}

#[test]
fn parses_sets_bytes_and_complex_numbers() {
    assert_parses(
        "{'a': {'x', 'y'}, 'b': b'z', 'c': (1+2j), 'd': {1: 2}}",
        r#"{"a":["x","y"],"b":"b'z'","c":"(1+2j)","d":{"1":2}}"#,
        false,
    );
}

#[test]
fn preserves_json_except_whitespace() {
    assert_parses(
        r#" {"a": 1, "b": [true, null, "x\ny\u00e9\ud83d\ude00"]} "#,
        r#"{"a":1,"b":[true,null,"x\nyé😀"]}"#,
        true,
    );
    let digits = "340282366920938463463374607431768211455";
    assert_parses(
        &format!("{{\"n\": {digits}}}"),
        &format!("{{\"n\":{digits}}}"),
        true,
    );
    assert_parses("{}", "{}", true);
}

#[test]
fn non_finite_numbers_become_null() {
    assert_parses(
        r#"{"loss": NaN, "a": -Infinity, "b": 1e999}"#,
        r#"{"loss":null,"a":null,"b":null}"#,
        true,
    );
}

#[test]
fn parses_python_dicts() {
    assert_parses(
        "{'acc': 0.93, 1: None, 'ok': True, 't': (1, 2,), 's': \"it's\"}",
        r#"{"acc":0.93,"1":null,"ok":true,"t":[1,2],"s":"it's"}"#,
        false,
    );
    assert_parses(
        "{'acc': np.float64(0.93), 'n': np.int64(3)}",
        r#"{"acc":0.93,"n":3}"#,
        false,
    );
    assert_parses(
        "{'loss': tensor(0.5, device='cuda:0', grad_fn=<MeanBackward0>), 'a': array([1., .5], dtype=float32)}",
        r#"{"loss":0.5,"a":[1.0,0.5]}"#,
        false,
    );
}

#[test]
fn parses_wrapped_strings_paths_and_numpy_keys() {
    assert_parses(
        "{'name': 'a long '\n         \"text's \"\n         'end',\n 'p': PosixPath('/a')}",
        r#"{"name":"a long text's end","p":"/a"}"#,
        false,
    );
    assert_parses(
        "{np.int64(0): np.True_, np.str_('a'): 1, (1, 2): 2, None: Counter({'x': 3})}",
        r#"{"0":true,"a":1,"[1,2]":2,"null":{"x":3}}"#,
        false,
    );
}

#[test]
fn reprs_become_strings() {
    assert_parses(
        "{'acc': 0.97, 'm': SVC(C=10, kernel=')'), 'k': array([0, 1], dtype=uint8), 'p': array([0, ..., 9]), 't': <class 'int'>}",
        r#"{"acc":0.97,"m":"SVC(C=10, kernel=')')","k":[0,1],"p":"array([0, ..., 9])","t":"<class 'int'>"}"#,
        false,
    );
}

#[test]
fn rejects_invalid_objects() {
    for text in [
        "",
        "{",
        "{]",
        "[1]",
        "{1, 2}",
        "{a: 1}",
        "{\"a\" 1}",
        "{'a': 'b' 'c'}",
        "{\"a\": 1,, \"b\": 2}",
        "{,}",
        "{\"a\": 1} x",
        "{\"a\": 01}",
        "{\"a\": -}",
        "{\"a\": 1e}",
        "{'d': date(2026, 1}",
        "{\"a\": \"x",
        "{\"a\": \"\\q\"}",
        "{\"a\": [1 2]}",
    ] {
        assert!(parse(text).is_err(), "{text}");
    }
    assert!(parse(&format!("{{\"a\": {}", "[".repeat(60_000))).is_err());
}
