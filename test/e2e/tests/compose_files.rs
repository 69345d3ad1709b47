//! Tests how `prismctl stack` reads Compose files.

use std::fs;
use std::path::Path;

use prism_e2e::{Output, TIMEOUT, TestEnv};
use serde_json::Value;

use crate::workloads::on_one_node;

/// Runs `stack config` with the arguments that Docker Compose got for `expected.json`.
fn config(place: &TestEnv, directory: &Path) -> Output {
    let mut command = place.command("prismctl");
    command
        .current_dir(directory)
        .args([
            "stack",
            "config",
            "-o",
            "json",
            "--profile",
            "*",
            "-f",
            "compose.yaml",
            "-p",
        ])
        .arg(directory.file_name().expect("the directory has a name"));
    for file in (1..10).map(|n| format!("override-{n}.yaml")) {
        if directory.join(&file).exists() {
            command.args(["-f", &file]);
        }
    }
    place.launch(command).wait(TIMEOUT)
}

#[test]
fn config_agrees_with_compose_on_real_stacks() {
    // The files belong to other projects, so they are kept outside the repository.
    let corpus = TestEnv::repo("../shared/data/compose");
    let Ok(entries) = fs::read_dir(&corpus) else {
        prism_test_kit::skip_optional!("{corpus} is absent");
    };
    let place = TestEnv::new();
    let paths = entries.map(|entry| entry.unwrap().path());
    let directories: Vec<_> = paths.filter(|path| path.is_dir()).collect();
    assert!(!directories.is_empty());
    for directory in directories {
        let output = config(&place, &directory);
        if let Ok(expected) = fs::read(directory.join("expected.json")) {
            let expected: Value = serde_json::from_slice(&expected).unwrap();
            assert_eq!(output.expect(0).json(), expected, "{directory:?}");
        } else {
            let error = output.expect(2).stderr;
            assert!(error.contains(".yaml:"), "{directory:?}: {error}");
        }
    }
}

#[test]
fn windows_encodings_give_the_same_config_and_others_are_named() {
    TestEnv::new().bash(
        r#"save() {
    printf "$2services:$3  web:$3    image: app$3    environment: [WORD]$3" | iconv -f UTF-8 -t $1 > compose.yaml
    printf "$2WORD=café$3" | iconv -f UTF-8 -t $1 > .env
}
config() { prismctl stack config -o json; }
save UTF-8 '' '\n'; expected=$(config); [[ $expected = *café* ]]
for encoding in UTF-8 UTF-16LE UTF-16BE; do save $encoding '\xef\xbb\xbf' '\r\n'; same "$(config)" "$expected"; done
save LATIN1 '' '\n'; fails .env config; fails UTF-8 config"#,
    );
}

#[test]
fn config_prints_a_key_that_plan_and_up_refuse_with_its_line() {
    on_one_node(
        r#"printf 'services:\n  web:\n    image: app\n    credential_spec: {file: account.json}\n' > compose.yaml
says credential_spec prismctl stack config
for verb in plan up; do
    ends 2 prismctl stack $verb 2> error; says compose.yaml:4 cat error; says credential_spec cat error
done
lacks web wl ls"#,
    );
}
