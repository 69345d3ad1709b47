//! The image configuration.

use serde_json::{Value, json};

use super::{build, build_with};
use crate::{ImageConfig, PlanOptions};

#[test]
fn settings_are_written_and_read_in_oci_form() {
    let config = build(
        "ENV PATH=/bin\nUSER app\nWORKDIR /a/\nEXPOSE 80-81 53/UDP\nVOLUME [\"/v\"]\n\
        LABEL \"a b\"=\nSTOPSIGNAL SIGQUIT\nENTRYPOINT [\"e\"]\nCMD c\n\
        HEALTHCHECK --interval=1s --retries=2 CMD h",
    )
    .config;
    let blob = config.to_json(&[], None);
    let expected = json!({
        "Env": ["PATH=/bin"],
        "User": "app",
        "WorkingDir": "/a/",
        "ExposedPorts": {"53/udp": {}, "80/tcp": {}, "81/tcp": {}},
        "Volumes": {"/v": {}},
        "Labels": {"a b": ""},
        "StopSignal": "SIGQUIT",
        "Entrypoint": ["e"],
        "Cmd": ["/bin/sh", "-c", "c"],
        "Healthcheck": {"Test": ["CMD-SHELL", "h"], "Interval": 1_000_000_000, "Retries": 2},
    });
    assert_eq!(
        serde_json::from_slice::<Value>(&blob).unwrap()["config"],
        expected
    );
    assert_eq!(
        ImageConfig::from_json(&blob).unwrap().to_json(&[], None),
        blob
    );
}

#[test]
fn entrypoint_clears_only_an_inherited_command() {
    let image = r#"{"config":{"Entrypoint":["e"],"Cmd":["c"],"Labels":null}}"#;
    let config = |text: &str| build_with(text, &PlanOptions::default(), image).config;
    let cleared = config("FROM a\nENTRYPOINT []");
    assert!(cleared.entrypoint.is_empty() && cleared.cmd.is_empty());
    assert_eq!(config("FROM a\nCMD [\"own\"]\nENTRYPOINT x").cmd, ["own"]);
}

#[test]
fn the_history_has_one_entry_for_each_layer() {
    let config = build("RUN a\nENV B=1\nRUN c").config;
    for layers in 0..4 {
        let diff_ids = vec!["sha256:0".to_owned(); layers];
        let history = ImageConfig::from_json(&config.to_json(&diff_ids, None))
            .unwrap()
            .history;
        assert_eq!(
            history.iter().filter(|entry| !entry.empty_layer).count(),
            layers
        );
    }
}

#[test]
fn the_builds_labels_override_the_dockerfiles() {
    let options = PlanOptions {
        labels: [("a".to_owned(), "2".to_owned())].into(),
        ..PlanOptions::default()
    };
    assert_eq!(
        build_with("FROM base\nLABEL a=1", &options, "{}")
            .config
            .labels["a"],
        "2"
    );
}
