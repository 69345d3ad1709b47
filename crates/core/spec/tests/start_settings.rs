//! `image_settings`, `entrypoint`, `user` and `workdir` in jobs.

use prism_spec::{StartCommand, Submission, WireKind, parse_file, parse_wire};
use prism_types::{ImageConfig, JobId};

fn image() -> ImageConfig {
    ImageConfig {
        entrypoint: vec!["entry".to_owned()],
        cmd: vec!["cmd".to_owned()],
        user: Some("app".to_owned()),
        workdir: Some("../srv".to_owned()),
        ..ImageConfig::default()
    }
}

fn job(fields: &str) -> Submission {
    let text = format!("{{job: a, image: app, {fields}}}");
    let document = parse_file("a.yaml", format!("---\n{text}").as_bytes()).unwrap();
    document.resolve(Default::default()).unwrap()
}

fn start(job: &Submission, image: &ImageConfig) -> Result<StartCommand, &'static str> {
    let task = job.spec.command_of(0, JobId::new(5, 6), 1).unwrap();
    job.spec.start_command(image, &task)
}

const CASES: &[(&str, &str)] = &[
    ("command: [x]", "root /work x"),
    ("array: 2", "app /srv entry cmd"),
    ("files: [{path: f, content: c}]", "app /srv entry cmd"),
    (
        "script: {path: f.py, content: c}, image_settings: true",
        "app /work entry python3 f.py",
    ),
    ("command: [x], image_settings: true", "app /srv entry x"),
    (
        "tasks: [{name: t}], image_settings: true",
        "app /srv entry cmd",
    ),
    (
        "command: [x], image_settings: true, entrypoint: []",
        "app /srv x",
    ),
    ("command: [x], user: 5, workdir: /a", "5 /a x"),
    ("entrypoint: e", "app /srv e"),
    ("entrypoint: e, image_settings: false", "root /work e"),
];

#[test]
fn the_images_settings_apply_on_request_or_without_a_command() {
    for (fields, expected) in CASES {
        let found = start(&job(fields), &image()).unwrap();
        let user = found.user.as_deref().unwrap_or("root");
        assert_eq!(
            format!("{user} {} {}", found.workdir, found.argv.join(" ")),
            *expected
        );
    }
}

#[test]
fn the_settings_survive_a_request() {
    for (fields, _) in CASES {
        let sent = job(fields);
        let read = parse_wire(WireKind::Job, sent.to_wire().to_string()).unwrap();
        assert_eq!(read.spec, sent.spec);
    }
}

#[test]
fn the_settings_need_an_image() {
    let error = parse_wire(WireKind::Job, r#"{"job":"a","command":"x","user":5}"#).unwrap_err();
    assert_eq!(error.field, "user");
}

#[test]
fn a_job_needs_a_command_if_its_image_has_none() {
    let error = start(&job("array: 1"), &ImageConfig::default()).unwrap_err();
    assert!(error.contains("`command`"));
}

#[test]
fn a_shell_entrypoint_does_not_run_items_as_code() {
    let unquoted = job("entrypoint: [sh, -c], command: ['echo {item}'], map: {lines: [a]}");
    assert!(start(&unquoted, &image()).is_err());
    let quoted = job("entrypoint: e, command: 'echo {item}', map: {lines: [a]}");
    assert!(start(&quoted, &image()).is_ok());
}

#[test]
fn only_unapplied_settings_are_named() {
    let named = |fields: &str| job(fields).spec.attached.start.unapplied(&image());
    let text = named("command: [x], user: 5").unwrap();
    assert!(text.contains("ENTRYPOINT \"entry\"") && !text.contains("USER"));
    assert_eq!(named("command: [x], image_settings: true"), None);
}
