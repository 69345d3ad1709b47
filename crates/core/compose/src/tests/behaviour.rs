use std::collections::BTreeMap;

use super::{bundle, load_text, options};
use crate::ErrorKind::*;
use crate::{MAX_FILE_BYTES, WarningKind, decode_text, load};

/// Returns a file with `rest` on line 4, inside a service.
fn service(rest: &str) -> String {
    format!("services:\n  a:\n    image: a\n    {rest}")
}

#[test]
fn an_unknown_key_is_refused_with_its_position_and_a_suggestion() {
    let error = load_text(&service("port:\n      - 80")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "compose.yaml:4: unknown key `services.a.port`; did you mean `ports`?"
    );
}

#[test]
fn bad_input_is_refused_with_its_line() {
    for (text, kind) in [
        ("image: b", Syntax),
        ("user: ${A", Syntax),
        ("user: ${A:é}", Syntax),
        ("user: *none", Syntax),
        ("user: ${A:?}", MissingVariable),
        ("healthcheck: {tests: x}", UnknownKey),
        ("ports:", InvalidValue),
        ("ports: [70000]", InvalidValue),
        ("ports: ['1-3:1-2']", InvalidValue),
        ("ports: ['host:1:2']", InvalidValue),
        ("volumes: [':/a']", InvalidValue),
        ("command: a 'b", InvalidValue),
        ("mem_limit: 1x", InvalidValue),
        ("stop_grace_period: 5", InvalidValue),
        ("depends_on: {a: {}}", InvalidValue),
        ("env_file: none", MissingFile),
        ("volumes: ['data:/a']", UndefinedReference),
        ("extends: b", UndefinedReference),
        (
            "links: [b]\n  b: {image: b, profiles: [p]}",
            UndefinedReference,
        ),
        ("extends: a", Cycle),
        ("depends_on: [a]", Cycle),
        ("x-a: &a [*a]", Cycle),
    ] {
        let error = load_text(&service(text)).expect_err(text);
        assert_eq!(
            (error.kind, error.location.line),
            (kind, 4),
            "{text}: {error}"
        );
    }
}

#[test]
fn an_include_cycle_is_refused() {
    let error =
        load_text("include: [d/b.yaml]\n#> d/b.yaml\ninclude: [../compose.yaml]").unwrap_err();
    assert_eq!((error.kind, &*error.location.file), (Cycle, "d/b.yaml"));
}

#[test]
fn surprising_input_causes_a_warning() {
    use WarningKind::*;
    for (text, kind) in [
        ("user: $A", UnsetVariable),
        ("environment: {A: 010}", NumberChanged),
        ("environment: {A: 1.10}", NumberChanged),
        ("command: a && b", CommandTruncated),
        ("\n#> .env\nA=pa$word", DollarExpanded),
        ("user: ${A:-x}\n    env_file: e\n#> e\nA=1", EnvFileVariable),
        (
            "ports: [1]\n---\nservices: {a: {ports: [2]}}",
            PortsAppended,
        ),
        (
            "volumes: [/a:/c]\n---\nservices: {a: {volumes: [/b:/c]}}",
            MountReplaced,
        ),
        ("\n#> compose.yml\n", Ignored),
    ] {
        let warnings = load_text(&service(text)).unwrap().warnings;
        assert_eq!(
            Vec::from_iter(warnings.iter().map(|warning| warning.kind)),
            [kind],
            "{text}"
        );
    }
}

#[test]
fn supplied_values_are_literal() {
    let mut options = options();
    options.env.insert("P".into(), "a$SET${b$$".into());
    let text = service("user: $Q\nsecrets: {s: {environment: P}}\n#> .env\nQ=${P}");
    let project = load(&options, &mut bundle(&text)).unwrap();
    assert_eq!(
        project.root.to_json()["services"]["a"]["user"],
        "a$SET${b$$"
    );
    assert_eq!(project.environment["P"], "a$SET${b$$");
    assert!(project.variables.contains("P") && !project.variables.contains("SET"));
}

#[test]
fn prism_extensions_are_merged_and_keep_their_lines() {
    let project = load_text(&service(
        "x-prism: {min: 0}\n---\nservices: {a: {x-prism: {max: 2}}}",
    ))
    .unwrap();
    let settings = project
        .root
        .get_path(&["services", "a", "x-prism"])
        .unwrap();
    let lines = settings
        .entries()
        .map(|(key, node)| (key, node.location.line));
    assert_eq!(Vec::from_iter(lines), [("max", 6), ("min", 4)]);
}

#[test]
fn windows_line_ends_and_encodings_give_the_same_project() {
    let text = service("user: |\n      é $A\n#> .env\nA=\"ü\n😀\"");
    let encoders: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encoders {
        for mark in ["", "\u{feff}"] {
            let mut files: BTreeMap<_, _> = bundle(&text)
                .into_iter()
                .map(|(path, text)| (path, encode(&format!("{mark}{text}").replace('\n', "\r\n"))))
                .collect();
            assert_eq!(
                load(&options(), &mut files).unwrap().root,
                load_text(&text).unwrap().root
            );
        }
    }
}

#[test]
fn other_encodings_are_refused() {
    for bytes in [
        &b"A=caf\xe9"[..],
        b"\xff\xfe\0\0A\0\0\0",
        b"\xff\xfeA",
        b"A=1\nB\0=\0",
    ] {
        assert_eq!(decode_text(".env", bytes).unwrap_err().kind, Encoding);
    }
}

#[test]
fn size_depth_and_expansion_are_bounded() {
    let chain =
        |count, step: fn(u32, u32) -> String| String::from_iter((0..count).map(|n| step(n, n + 1)));
    for text in [
        " ".repeat(MAX_FILE_BYTES),
        format!("x-a: {}{}", "[".repeat(100), "]".repeat(100)),
        format!("x-a: {}{}", "${A:-".repeat(100), "}".repeat(100)),
        "x-0: &0 {a: b}\n".to_owned() + &chain(30, |a, b| format!("x-{b}: &{b} [*{a}, *{a}]\n")),
        "x-0: &0 a\n".to_owned() + &chain(99, |a, b| format!("x-{b}: &{b} [*{a}]\n")),
        "services:\n".to_owned() + &chain(99, |a, b| format!("  s{a}: {{extends: s{b}}}\n")),
        chain(99, |_, b| format!("include: [f{b}]\n#> f{b}\n")),
        "\n#> .env\nA=aaaa\n".to_owned() + &"A=$A$A\n".repeat(40),
        service("ports: [1-9000/udp, 1-65535]"),
    ] {
        assert_eq!(load_text(&text).unwrap_err().kind, Limit, "{text:.60}");
    }
}

#[test]
fn damaged_files_never_panic() {
    let samples = [
        include_str!("../../tests/data/variables.txt"),
        include_str!("../../tests/data/merge.txt"),
        include_str!("../../tests/data/imports.txt"),
    ];
    let mut damage = ["é", "$", "\"", ":", "", "\\", "{", "\n", " ~ "]
        .into_iter()
        .cycle();
    for sample in samples {
        for index in (0..sample.len()).step_by(11) {
            let mut text = sample.to_owned();
            text.replace_range(index..=index, damage.next().unwrap());
            let _ = load_text(&text).map(|project| project.to_json());
        }
    }
}

#[test]
fn a_no_break_space_is_named_only_where_it_breaks_the_file() {
    let error = load_text(&format!("name:\u{a0}v\n{}", service(""))).unwrap_err();
    assert!(
        error.message.contains("line 1 has a no-break space"),
        "{error}"
    );
    load_text(&service("user: 'a:\u{a0}b'")).unwrap();
}

#[test]
fn an_overlay_reaches_services_that_read_dotenv() {
    let mut options = options();
    options.dotenv_overlay = Some("PW=real".into());
    for (rest, expected) in [
        (".env", serde_json::json!({"PW": "real"})),
        (
            "./.env\n#> .env\nPW=old\nURL=x$PW",
            serde_json::json!({"PW": "real", "URL": "xreal"}),
        ),
        ("other\n#> other\nPW=own", serde_json::json!({"PW": "own"})),
    ] {
        let mut files = bundle(&service(&format!("env_file: {rest}")));
        let project = load(&options, &mut files).unwrap().to_json();
        assert_eq!(project["services"]["a"]["environment"], expected);
    }
}

#[test]
fn a_bad_value_is_refused_with_its_service_and_key() {
    for text in [
        "user: ${A:?}",
        "ports: [70000]",
        "volumes: [':/a']",
        "command: a 'b",
        "env_file: none",
        "extends: b",
    ] {
        let error = load_text(&service(text)).expect_err(text);
        let path = format!("services.a.{}", text.split_once(':').unwrap().0);
        assert!(error.message.starts_with(&path), "{error}");
    }
}
