//! Tests the parser of pipeline files and requests.

use std::collections::BTreeMap;

use prism_spec::{
    AfterCondition, GitState, JobSpec, PipelineSubmission, SpecError, StageSubmission,
    is_pipeline_file, parse_file, parse_pipeline_file, parse_pipeline_wire,
};

const FILE: &str = "\
pipeline: study
command: [x]
env: {A: 1, B: 2}
resources: {cpu: 2}
retries: 3
stages:
  - job: report
    command: [y, '{search.best.lr}']
    cache: false
  - job: prepare
    outputs: data
    env: {B: 3, A: null}
    resources: {memory: 1Gi}
    retries: null
  - sweep: search
    space: {lr: [1, 2]}
    objective: {minimize: loss}
    inputs:
      - {job: prepare, at: data}
";

fn submission(text: &str) -> PipelineSubmission {
    let file = parse_pipeline_file("p.yaml", text.as_bytes()).unwrap();
    let stages = file.stages.into_iter().map(|stage| StageSubmission {
        cache: stage.cache,
        submission: stage.document.resolve(BTreeMap::new()).unwrap(),
    });
    PipelineSubmission {
        name: file.name,
        git: None,
        stages: stages.collect(),
    }
}

fn stage(text: &str, name: &str) -> JobSpec {
    let stages = submission(text).stages.into_iter();
    let mut specs = stages.map(|stage| stage.submission.spec);
    specs.find(|spec| spec.name.as_str() == name).unwrap()
}

fn refusal(text: &str) -> SpecError {
    parse_pipeline_file("p.yaml", text.as_bytes()).unwrap_err()
}

#[test]
fn each_stage_follows_the_stages_that_it_needs() {
    let stages = submission(FILE).stages;
    let names = Vec::from_iter(stages.iter().map(|it| it.submission.spec.name.as_str()));
    assert_eq!(names, ["prepare", "search", "report"]);
}

#[test]
fn tables_merge_and_null_removes_a_default() {
    let (own, plain) = (stage(FILE, "prepare"), stage(FILE, "report"));
    assert_eq!(own.env, BTreeMap::from([("B".into(), "3".into())]));
    assert_eq!(plain.env.len(), 2);
    assert_eq!(own.resources.cpu, plain.resources.cpu);
    assert_eq!(own.resources.memory.0, 1 << 30);
    assert_eq!(plain.retries, 3);
    assert_ne!(own.retries, 3);
}

#[test]
fn a_default_applies_only_to_the_stages_that_accept_it() {
    let text = format!("array: 4\n{FILE}");
    assert_eq!(stage(&text, "prepare").task_count(), 4);
    assert_eq!(stage(&text, "search").task_count(), 2);
}

#[test]
fn faults_are_refused_with_their_line() {
    for (old, new, line, text) in [
        (
            "{job: prepare,",
            "{job: perpare,",
            19,
            "did you mean prepare",
        ),
        ("{search.best", "{serach.best", 8, "did you mean search"),
        ("best.lr", "best.rate", 8, "no parameter rate"),
        ("cache: false", "after: [other]", 9, "no stage \"other\""),
        ("cache: false", "after: [report]", 9, "report needs report"),
        (
            "retries: null",
            "after: report",
            14,
            "report needs search needs prepare needs report",
        ),
        ("outputs: data", "pids: 9", 19, "has no `outputs`"),
        ("job: report", "job: prepare", 10, "line 7 is already named"),
        ("retries: null", "namespace: other", 10, "at the top level"),
        ("retries: 3", "retires: 3", 5, "did you mean \"retries\""),
        ("retries: 3", "timeout: soon", 5, "soon"),
        (
            "cache: false",
            "schedule: '@daily'",
            9,
            "cannot have a schedule",
        ),
        ("job: report", "task: report", 7, "job: NAME or sweep: NAME"),
    ] {
        let error = refusal(&FILE.replace(old, new));
        assert_eq!(error.position.line, line, "{error}");
        assert!(error.message.contains(text), "{error}");
    }
}

#[test]
fn the_strictest_condition_applies() {
    let needs = |more: &str| stage(&FILE.replace("cache: false", more), "report").stage_needs();
    let partial = needs("after: some:search");
    assert_eq!(partial[0].condition, AfterCondition::SomeCompleted);
    let both = needs("after: any:prepare\n    inputs: [{job: prepare}]");
    assert_eq!(both[0].condition, AfterCondition::Completed);
    assert!(both[0].reads_outputs && !both[1].reads_outputs);
}

#[test]
fn a_request_round_trips() {
    let mut sent = submission(FILE);
    sent.git = Some(GitState {
        commit: "a".repeat(40),
        dirty: true,
    });
    let received = parse_pipeline_wire(sent.to_wire().to_string().as_bytes()).unwrap();
    assert_eq!(received, sent);
}

#[test]
fn the_digest_covers_the_stages_but_not_the_commit() {
    let mut other = submission(FILE);
    other.git = Some(GitState {
        commit: "a".repeat(40),
        dirty: false,
    });
    assert_eq!(other.digest(), submission(FILE).digest());
    let edited = submission(&FILE.replace("B: 3", "B: 4"));
    assert_ne!(edited.digest(), other.digest());
}

#[test]
fn an_error_in_a_request_names_its_stage() {
    let body = br#"{"pipeline": "p", "stages": [{"job": "a", "command": ["x"], "pids": 0}]}"#;
    assert_eq!(
        parse_pipeline_wire(body).unwrap_err().field,
        "stages[0].pids"
    );
}

#[test]
fn a_pipeline_file_is_told_apart_from_a_job_file() {
    assert!(is_pipeline_file("p.yaml", FILE.as_bytes()));
    assert!(!is_pipeline_file("j.yaml", b"job: pipeline\ncommand: x\n"));
    let error = parse_file("p.yaml", FILE.as_bytes()).unwrap_err();
    assert!(error.message.contains("this is a pipeline file"));
}
