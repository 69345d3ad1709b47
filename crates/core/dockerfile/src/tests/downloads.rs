//! `ADD` from URLs.

use super::{build, build_with, last_copy, with_arg};
use crate::{BuildPlan, CopyStep, FileSource, PlanOptions, RunStep, StepAction};

fn download_step(copy: &CopyStep) -> RunStep {
    match &copy.from {
        FileSource::Download(download) => download.step(),
        other => panic!("not a download: {other:?}"),
    }
}

#[test]
fn the_url_and_the_checksum_are_expanded() {
    let digest = "a".repeat(64);
    let copy = last_copy(&format!(
        "ARG V=1 SUM={digest}\nADD --checksum=sha256:$SUM https://example.com/$V /a"
    ));
    let expected = [
        "https://example.com/1".to_owned(),
        format!("sha256:{digest}"),
    ];
    assert_eq!(download_step(&copy).command[2..], expected);
}

#[test]
fn a_download_is_extracted_only_on_request() {
    let bodies = ["ADD http://h/a.tgz /", "ADD --unpack=true http://h/a.tgz /"];
    assert_eq!(bodies.map(|body| last_copy(body).extract), [false, true]);
}

#[test]
fn mixed_sources_keep_their_order_and_each_layer_has_a_history_entry() {
    let stage = build("ADD a b http://h/c d /to");
    let steps = stage.steps.iter().map(|step| match &step.action {
        StepAction::Copy(copy) => (step.history, copy.sources.join(" "), copy.into_directory),
        other => panic!("not ADD: {other:?}"),
    });
    let expected = [(0, "a b"), (1, "download/*"), (2, "d")];
    let expected = expected.map(|(history, sources)| (history, sources.to_owned(), true));
    assert_eq!(Vec::from_iter(steps), expected);
    assert_eq!(stage.config.history.len(), 3);
}

#[test]
fn a_download_gets_the_proxy_arguments() {
    let options = with_arg("https_proxy", "http://proxy.test");
    let stage = build_with("FROM base\nADD https://h/a /", &options, "{}");
    let StepAction::Copy(copy) = &stage.steps[0].action else {
        panic!("expected ADD");
    };
    assert_eq!(download_step(copy).proxy_env[0].1, "http://proxy.test");
}

#[test]
fn only_downloads_and_seeded_caches_need_format_5() {
    for (body, expected) in [
        ("ADD http://h/a /", true),
        ("RUN --mount=type=cache,target=/c,from=b x", true),
        (
            "ADD a /\nRUN --mount=type=cache,target=/c --mount=type=ssh x",
            false,
        ),
    ] {
        let plan = BuildPlan::new(&format!("FROM base\n{body}"), &PlanOptions::default());
        assert_eq!(plan.unwrap().needs_format_5(), expected, "{body}");
    }
}
