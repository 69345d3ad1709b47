//! Comparisons with the output of Docker Compose 5.5.1.

#![expect(clippy::disallowed_methods, reason = "the test reads sample files")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use prism_compose::{ErrorKind, LoadOptions, ProjectFiles, load};
use serde_json::Value;

struct DiskFiles(PathBuf);

impl ProjectFiles for DiskFiles {
    fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        Ok(std::fs::read(self.0.join(path.trim_start_matches('/'))).ok())
    }
}

fn differences(path: &str, actual: Option<&Value>, expected: Option<&Value>) -> String {
    match (actual, expected) {
        _ if actual == expected => String::new(),
        (Some(Value::Object(a)), Some(Value::Object(b))) => a
            .keys()
            .chain(b.keys().filter(|key| !a.contains_key(*key)))
            .map(|key| differences(&format!("{path}.{key}"), a.get(key), b.get(key)))
            .collect(),
        _ => {
            let [actual, expected] =
                [actual, expected].map(|value| value.map_or("nothing".into(), Value::to_string));
            format!("{path}: {actual}, expected {expected}\n")
        }
    }
}

#[test]
fn real_stacks_load_or_fail_as_in_compose() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/data/compose");
    let Ok(entries) = data.read_dir() else {
        prism_test_kit::skip_optional!("{} is absent", data.display());
    };
    let mut report = String::new();
    for directory in entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_dir())
    {
        let name = directory.file_name().unwrap().to_str().unwrap();
        let overrides = (1..10)
            .map(|n| format!("override-{n}.yaml"))
            .filter(|file| directory.join(file).exists());
        let options = LoadOptions {
            files: ["compose.yaml".into()]
                .into_iter()
                .chain(overrides)
                .collect(),
            project_name: Some(name.into()),
            profiles: vec!["*".into()],
            ..LoadOptions::default()
        };
        let result = load(&options, &mut DiskFiles(directory.clone()));
        if let Ok(expected) = std::fs::read(directory.join("expected.json")) {
            report += &differences(
                name,
                Some(&result.expect(name).to_json()),
                Some(&serde_json::from_slice(&expected).unwrap()),
            );
        } else {
            let error = result.unwrap_err();
            assert!(
                matches!(
                    error.kind,
                    ErrorKind::MissingFile | ErrorKind::UndefinedReference
                ),
                "{name}: {error}"
            );
            assert!(error.location.line > 0);
        }
    }
    assert!(report.is_empty(), "{report}");
}

/// Loads files that are separated by lines of the form `#> PATH`. The first is `compose.yaml`.
fn load_bundle(name: &str, text: &str) -> Value {
    let mut files: BTreeMap<String, String> = format!("compose.yaml\n{text}")
        .split("\n#> ")
        .map(|part| part.split_once('\n').unwrap_or((part, "")))
        .map(|(path, content)| (path.to_owned(), format!("{content}\n")))
        .collect();
    let options = LoadOptions {
        default_name: "Sample".into(),
        env: [("SET".into(), "value".into())].into(),
        ..LoadOptions::default()
    };
    load(&options, &mut files).expect(name).to_json()
}

/// Each `NAME.txt` is a bundle of files. `NAME.json` is the output of
/// `SET=value docker compose config --format json --no-path-resolution` in a directory `sample`.
#[test]
fn recorded_cases_match_compose() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let mut report = String::new();
    for name in ["every-key", "merge", "imports", "variables", "discovery"] {
        let read =
            |extension| std::fs::read_to_string(data.join(name).with_extension(extension)).unwrap();
        let actual = load_bundle(name, &read("txt"));
        report += &differences(
            name,
            Some(&actual),
            Some(&serde_json::from_str(&read("json")).unwrap()),
        );
    }
    assert!(report.is_empty(), "{report}");
}
