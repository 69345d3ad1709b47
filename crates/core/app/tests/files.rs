//! `prism.yaml`, and how its versions combine with flags.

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

#[test]
fn a_field_that_leaves_the_file_is_removed_and_one_from_a_flag_stays() {
    let (empty, first) = (
        AppSettings::default(),
        file("env: {OLD: 1}\nroutes: [a.example]"),
    );
    let flags = AppSettings::of(json!({"env": {"FLAG": "1"}}));
    let stored = prism_app::edited(&empty, None, Some(&first), &flags);
    let next = prism_app::edited(&stored, Some(&first), Some(&file("replicas: 2")), &empty);
    assert_eq!(
        next.to_value(),
        json!({"env": {"FLAG": "1"}, "replicas": 2})
    );
}

#[test]
fn an_add_on_keeps_the_image_that_it_started_with() {
    let (stored, same) = (
        AppSettings::of(json!({"with": {"postgres": "postgres:9"}})),
        file("with: [postgres]"),
    );
    assert_eq!(
        prism_app::edited(&stored, Some(&same), Some(&same), &AppSettings::default()),
        stored
    );
}

/// The settings after a deploy with the file `first`, the patch of some flags, and a deploy with the file `second`.
fn after_two_deploys(first: &str, flags: Value, second: &str) -> Value {
    let [first, second] = [first, second].map(|it| {
        prism_spec::AppFile::parse("prism.yaml", it.as_bytes())
            .unwrap()
            .settings
    });
    let none = AppSettings::default();
    let settings = prism_app::edited(&none, None, Some(&first), &AppSettings::of(flags));
    prism_app::edited(&settings, Some(&first), Some(&second), &none).to_value()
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
