//! `ARG`, `ENV` and expansion.

use super::{build, build_with, last_run, with_arg};
use crate::{BuildPlan, ImageConfig, PlanOptions};

#[test]
fn words_are_expanded() {
    for (word, expected) in [
        ("$V-${V}x$Vx", "a.é.c-a.é.cx"),
        (r#"'$V' "$V" \$V"#, "$V a.é.c $V"),
        (r#""a\b\"\$" 5$"#, r#"a\b"$ 5$"#),
        ("${E:-d}|${E-d}|${U-d}", "d||d"),
        ("${E:+d}|${E+d}|${U+d}", "|d|"),
        ("${U:-${E:-${V:?}}}", "a.é.c"),
        ("${V#*.} ${V##*.} ${V#x}", "é.c c a.é.c"),
        ("${V%.*} ${V%%.*} ${V%???}", "a.é a a."),
        ("${V/./-} ${V//./} ${V/.*/x}", "a-é.c aéc ax"),
    ] {
        let stage = build(&format!("ARG V=a.é.c E=\nLABEL x {word}"));
        assert_eq!(stage.config.labels["x"], expected, "{word}");
    }
}

#[test]
fn env_sees_only_earlier_instructions_and_keeps_its_order() {
    let config = build("ENV A=1 PATH=/bin\nENV A=2 B=$A C=\"x y\"\nENV D $A  z").config;
    assert_eq!(config.env, ["PATH=/bin", "A=2", "B=1", "C=x y", "D=2  z"]);
}

#[test]
fn a_global_argument_must_be_declared_again() {
    let text = "ARG V=1\nFROM base\nLABEL before=$V\nARG V\nLABEL after=$V";
    for (options, expected) in [(PlanOptions::default(), "1"), (with_arg("V", "'$2"), "'$2")] {
        let labels = build_with(text, &options, "{}").config.labels;
        assert_eq!(labels["before"], "");
        assert_eq!(labels["after"], expected);
    }
}

#[test]
fn arguments_reach_child_stages_but_not_the_image() {
    let stage = build_with(
        "FROM base AS a\nARG KEY\nFROM a\nRUN x",
        &with_arg("KEY", "private"),
        "{}",
    );
    assert!(
        !String::from_utf8(stage.config.to_json(&[], None))
            .unwrap()
            .contains("private")
    );
    assert_eq!(
        last_run(stage).env[0],
        ("KEY".to_owned(), "private".to_owned())
    );
}

#[test]
fn proxy_arguments_are_separate_from_the_environment() {
    let run = last_run(build_with(
        "FROM base\nRUN x",
        &with_arg("no_proxy", "*"),
        "{}",
    ));
    assert_eq!((run.env.len(), run.proxy_env.len()), (1, 2));
}

#[test]
fn an_undeclared_argument_causes_a_warning() {
    let warnings = |name: &str| {
        BuildPlan::new("FROM base\nARG A=1", &with_arg(name, "2"))
            .unwrap()
            .warnings()
            .len()
    };
    assert_eq!(
        [warnings("A"), warnings("B"), warnings("HTTP_PROXY")],
        [0, 1, 0]
    );
}

#[test]
fn values_from_the_base_image_are_checked_once_it_is_known() {
    let text = "FROM base\nENV P=$PORT\nEXPOSE $P/tcp\nRUN --mount=target=. x";
    let options = PlanOptions::default();
    let image = r#"{"config":{"Env":["PORT=81"],"WorkingDir":"/app"}}"#;
    assert_eq!(build_with(text, &options, image).config.tcp_ports(), [81]);
    let mut plan = BuildPlan::new(text, &options).unwrap();
    assert_eq!(
        plan.evaluate(0, &ImageConfig::default()).unwrap_err().line,
        3
    );
}
