//! Tests of the `placeholder` module.

use prism_spec::internals::{check, fill};

fn filled(text: &str) -> String {
    fill(text, false, |name| (name == "lr").then(|| "0.1".to_owned()))
}

#[test]
fn only_known_names_in_braces_are_replaced() {
    for (text, expected) in [
        ("--lr={lr}", "--lr=0.1"),
        ("{lr}{lr}", "0.10.1"),
        ("{{lr}}", "{lr}"),
        ("${lr}", "${lr}"),
        ("x${lr}{lr}", "x${lr}0.1"),
        ("{other} {{other}}", "{other} {{other}}"),
        ("{\"a\": {\"b\": {lr}}}", "{\"a\": {\"b\": 0.1}}"),
        ("awk '{print $1}' {", "awk '{print $1}' {"),
        ("ä{lr}ö{", "ä0.1ö{"),
        ("{}{1}{ lr }", "{}{1}{ lr }"),
    ] {
        assert_eq!(filled(text), expected, "{text}");
    }
    assert_eq!(fill("{{other}}", true, |_| None), "{other}");
}

#[test]
fn an_unknown_placeholder_gets_a_suggestion() {
    let message = check("--lr={rl}", &["lr", "hidden"]).unwrap_err();
    assert!(message.contains("did you mean {lr}?"), "{message}");
    assert!(check("{lr} {{HOME}} ${HOME} {index}", &["lr"]).is_ok());
}
