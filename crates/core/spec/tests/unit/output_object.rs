//! Tests of the `output::object` module.

use prism_spec::Object;
use prism_spec::internals::read;

#[track_caller]
fn is(text: &str, json: &str, is_json: bool) {
    let text_of = |text: &str| text.to_owned();
    let expected = Object {
        is_whole: true,
        passed_over: None,
        text: text_of(json),
        is_json,
    };
    assert_eq!(read(text), Ok(expected), "{text}");
}

#[test]
fn sets_bytes_and_complex_numbers_cost_no_other_field() {
    is(
        "{'a': {'x', 'y'}, 'b': b'z', 'c': (1+2j), 'd': {1: 2}}",
        r#"{"a":["x","y"],"b":"b'z'","c":"(1+2j)","d":{"1":2}}"#,
        false,
    );
}

#[test]
fn json_stays_as_it_is_but_for_spaces() {
    is(
        r#" {"a": 1, "b": [true, null, "x\ny\u00e9\ud83d\ude00"]} "#,
        r#"{"a":1,"b":[true,null,"x\nyé😀"]}"#,
        true,
    );
    let digits = "340282366920938463463374607431768211455";
    is(
        &format!("{{\"n\": {digits}}}"),
        &format!("{{\"n\":{digits}}}"),
        true,
    );
    is("{}", "{}", true);
}

#[test]
fn what_is_no_number_is_null() {
    is(
        r#"{"loss": NaN, "a": -Infinity, "b": 1e999}"#,
        r#"{"loss":null,"a":null,"b":null}"#,
        true,
    );
}

#[test]
fn dictionaries_of_python_are_read() {
    is(
        "{'acc': 0.93, 1: None, 'ok': True, 't': (1, 2,), 's': \"it's\"}",
        r#"{"acc":0.93,"1":null,"ok":true,"t":[1,2],"s":"it's"}"#,
        false,
    );
    is(
        "{'acc': np.float64(0.93), 'n': np.int64(3)}",
        r#"{"acc":0.93,"n":3}"#,
        false,
    );
    is(
        "{'loss': tensor(0.5, device='cuda:0', grad_fn=<MeanBackward0>), 'a': array([1., .5], dtype=float32)}",
        r#"{"loss":0.5,"a":[1.0,0.5]}"#,
        false,
    );
}

#[test]
fn long_texts_of_pprint_paths_and_keys_of_numpy_are_read() {
    is(
        "{'name': 'a long '\n         \"text's \"\n         'end',\n 'p': PosixPath('/a')}",
        r#"{"name":"a long text's end","p":"/a"}"#,
        false,
    );
    is(
        "{np.int64(0): np.True_, np.str_('a'): 1, (1, 2): 2, None: Counter({'x': 3})}",
        r#"{"0":true,"a":1,"[1,2]":2,"null":{"x":3}}"#,
        false,
    );
}

#[test]
fn what_is_no_data_is_text_beside_the_numbers() {
    is(
        "{'acc': 0.97, 'm': SVC(C=10, kernel=')'), 'k': array([0, 1], dtype=uint8), 'p': array([0, ..., 9]), 't': <class 'int'>}",
        r#"{"acc":0.97,"m":"SVC(C=10, kernel=')')","k":[0,1],"p":"array([0, ..., 9])","t":"<class 'int'>"}"#,
        false,
    );
}

#[test]
fn all_else_is_no_object() {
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
        assert!(read(text).is_err(), "{text}");
    }
    assert!(read(&format!("{{\"a\": {}", "[".repeat(60_000))).is_err());
}
