//! Tests which specs get a warning about `app.py`.

use prism_project_source::DiskFiles;

use super::*;
use crate::spec_file;

fn directory_with(spec: &str) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("spec.yaml");
    std::fs::write(&path, spec).unwrap();
    for name in ["app.py", "data.csv", "Dockerfile"] {
        std::fs::write(directory.path().join(name), "FROM host\n").unwrap();
    }
    (directory, path)
}

fn warns(kind: &str, fields: &str) -> bool {
    let text = format!("{kind}\n{fields}\n");
    let (directory, path) = directory_with(&text);
    let inputs = |inputs| spec_file::workload_inputs(inputs, directory.path(), &path);
    let submission = match kind.split(':').next().unwrap() {
        "workload" => inputs(
            prism_spec::parse_workload_draft("a.yaml", text.as_bytes())
                .unwrap()
                .inputs,
        ),
        "agent" => inputs(
            prism_spec::parse_agent_draft("a.yaml", text.as_bytes())
                .unwrap()
                .inputs,
        ),
        _ => spec_file::submission(&path),
    };
    file_warning(&submission.unwrap(), directory.path()).is_some()
}

#[test]
fn every_kind_of_spec_warns_only_about_a_script_that_it_lacks() {
    for kind in [
        "job: a",
        "job: a\nschedule: {cron: '@daily'}",
        "sweep: a\nspace: {x: [1]}",
        "workload: a",
        "agent: a",
    ] {
        for (fields, expected) in [
            ("command: [python3, app.py]", true),
            ("command: python3 ./app.py --fast", true),
            ("command: [python3, app.py]\nimage: python:3.14", true),
            ("command: [python3, app.py]\nfiles: [app.py]", false),
            ("command: [python3, app.py]\nproject: .", false),
            ("command: [python3, app.py]\nimage: example/shop", false),
            ("command: cd /srv && python3 app.py", false),
            ("command: echo > data.csv", false),
        ] {
            let fields = format!("python: none\n{fields}");
            assert_eq!(warns(kind, &fields), expected, "{kind}\n{fields}");
        }
    }
}

#[test]
fn a_service_needs_a_mount_or_a_build() {
    for (fields, expected) in [
        ("image: python:3.14", 1),
        ("image: python:3.14, volumes: ['.:/app']", 0),
        ("image: python:3.14, volumes: ['./app.py:/app.py']", 0),
        ("image: python:3.14, volumes: ['./data.csv:/data.csv']", 1),
        ("image: example/shop", 0),
        ("build: .", 0),
    ] {
        let (directory, _) = directory_with(&format!(
            "services: {{web: {{command: python3 app.py, {fields}}}}}"
        ));
        let options = prism_compose::LoadOptions {
            files: vec!["spec.yaml".to_owned()],
            default_name: "a".to_owned(),
            ..Default::default()
        };
        let project = prism_compose::load(&options, &mut DiskFiles::new(directory.path())).unwrap();
        assert_eq!(
            stack_warnings(&project, directory.path()).len(),
            expected,
            "{fields}"
        );
    }
}
