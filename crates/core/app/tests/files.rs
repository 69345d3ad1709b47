//! `prism.yaml`, and how its versions combine with flags.

use prism_app::SourcedSettings;
use prism_spec::AppFile;
use serde_json::json;

use super::*;

fn file(text: &str) -> AppSettings {
    AppFile::parse("prism.yaml", text.as_bytes())
        .unwrap()
        .settings
}

#[test]
fn values_keep_their_spelling() {
    let settings = file(
        "app: shop\nenv: {A: 3.10, B: True, C: 007, D: 1}\nresources: {cpu: 0.5}\nreplicas: 2",
    );
    let spec = web(&settings.to_value());
    assert_eq!(
        spec["env"],
        json!({"A": "3.10", "B": "True", "C": "007", "D": "1", "PORT": "3000"})
    );
    assert_eq!(
        (&spec["resources"]["cpu"], &spec["replicas"]),
        (&json!("500m"), &json!(2))
    );
}

#[test]
fn short_forms_mean_the_same_as_tables() {
    let long = file("build: {context: ., image: host}\nwith: {redis: true}");
    assert_eq!(file("build: .\nimage: host\nwith: [redis]"), long);
    assert_eq!(file("build: .\r\nimage: host\r\nwith: redis\r\n"), long);
}

/// One command: a deploy with this `prism.yaml`, or the patch of some flags.
enum Step {
    Deploy(&'static str),
    Flags(Value),
}
use Step::{Deploy, Flags};

fn after(steps: &[Step]) -> SourcedSettings {
    let take = |app: SourcedSettings, step: &Step| match step {
        Deploy(text) => app.deployed(Some(&file(text)), &AppSettings::default()),
        Flags(patch) => app.patched(&AppSettings::of(patch.clone())),
    };
    steps.iter().fold(SourcedSettings::default(), take)
}

fn after_two_deploys(first: &'static str, flags: Value, second: &'static str) -> Value {
    let app = after(&[Deploy(first), Flags(flags), Deploy(second)]);
    app.settings.to_value()
}

#[test]
fn a_field_that_leaves_the_file_is_removed_and_one_from_a_flag_stays() {
    let (first, flags) = (
        "env: {OLD: 1}\nroutes: [a.example]",
        json!({"env": {"FLAG": "1"}}),
    );
    assert_eq!(
        after_two_deploys(first, flags, "replicas: 2"),
        json!({"env": {"FLAG": "1"}, "replicas": 2})
    );
}

#[test]
fn a_value_from_a_flag_applies_again_when_its_field_leaves_the_file() {
    for (flags, text) in [
        (json!({"env": {"A": "1"}}), "env: {A: 1}"),
        (json!({"env": {"A": "1"}}), "env: {A: 2, B: 2}"),
        (json!({"health": "/up"}), "health: {http: /live}"),
        (json!({"routes": ["a.example"]}), "routes: [b.example]"),
        (json!({"secrets": ["key"]}), "secrets: [key, other]"),
        (
            json!({"volumes": ["/data"]}),
            "volumes: [{at: /data, size: 1Gi}]",
        ),
        (json!({"with": {"redis": "redis:8"}}), "with: [redis]"),
    ] {
        let app = after(&[
            Flags(flags.clone()),
            Deploy(text),
            Deploy(text),
            Deploy("app: a"),
        ]);
        assert_eq!(app.settings.to_value(), flags, "{text}");
    }
}

#[test]
fn a_flag_that_repeats_or_overrides_the_file_outlasts_it() {
    for value in ["1", "2"] {
        let flags = json!({"env": {"A": value}});
        assert_eq!(
            after_two_deploys("env: {A: 1}", flags.clone(), "app: a"),
            flags
        );
    }
}

#[test]
fn an_unset_value_does_not_return() {
    let text = "env: {A: 2}\nsecrets: [key]";
    let app = after(&[
        Flags(json!({"env": {"A": "1"}, "secrets": ["key"]})),
        Deploy(text),
        Flags(json!({"env": {"A": null}, "secrets": null})),
        Deploy(text),
        Deploy("app: a"),
    ]);
    assert_eq!(app.settings.to_value(), json!({}));
}

#[test]
fn a_setting_is_named_once_when_its_source_changes() {
    let deploy =
        |app: &SourcedSettings, text| app.deployed(Some(&file(text)), &AppSettings::default());
    let flagged = after(&[Flags(json!({"env": {"A": "1", "B": "1"}}))]);
    let with_file = deploy(&flagged, "env: {A: 2, B: 1, C: 1}");
    assert_eq!(flagged.replaced_by_file(&with_file), ["env.A"]);
    let edited = deploy(&with_file, "env: {A: 3, C: 1}");
    assert!(with_file.replaced_by_file(&edited).is_empty());
    assert_eq!(with_file.kept_after_leaving_file(&edited), ["env.B"]);
    assert_eq!(
        edited.kept_after_leaving_file(&deploy(&edited, "app: a")),
        ["env.A"]
    );
}

#[test]
fn an_add_on_keeps_the_image_that_it_started_with() {
    let app = after(&[
        Deploy("with: {postgres: postgres:9}"),
        Deploy("with: [postgres]"),
    ]);
    assert_eq!(app.settings.get("with")["postgres"], "postgres:9");
}

#[test]
fn an_add_on_does_not_return_to_the_older_image_of_a_flag() {
    let app = after(&[
        Flags(json!({"with": {"postgres": "postgres:16"}})),
        Deploy("with: {postgres: postgres:18}"),
        Deploy("app: a"),
    ]);
    assert_eq!(app.settings.get("with")["postgres"], "postgres:18");
}

#[test]
fn a_volume_from_a_flag_outlasts_those_of_the_file() {
    let flags = json!({"volumes": ["/data", "/app/app.db"]});
    let settings = after_two_deploys("volumes: [/data]", flags, "volumes: [/uploads]");
    assert_eq!(settings["volumes"], json!(["/uploads", "/app/app.db"]));
}

#[test]
fn a_server_is_present_exactly_while_the_file_names_it() {
    let settings = after_two_deploys(
        "with: {redis: {grace: 1s}}",
        json!({}),
        "with:\n  postgres:\n",
    );
    assert_eq!(settings["with"], json!({"postgres": "postgres:17"}));
}

#[test]
fn a_removed_add_on_returns_with_its_image() {
    let with = |value: Value| Flags(json!({"with": {"postgres": value}}));
    let app = after(&[
        with(json!("postgis:15")),
        with(json!(null)),
        with(json!(true)),
    ]);
    assert_eq!(app.settings.get("with")["postgres"], "postgis:15");
}
