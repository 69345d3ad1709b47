//! Tests the translation of an app's settings.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod adoption;
mod files;
mod workloads;

use std::collections::BTreeMap;

use prism_app::AppDefinition;
use prism_spec::{AppRelease, AppSettings, SpecError, WorkloadSpec};
use serde_json::Value;

fn release() -> AppRelease {
    AppRelease {
        image: "shop:1".to_owned(),
        port: Some(3000),
        ..AppRelease::default()
    }
}

fn translate(
    settings: &Value,
    release: &AppRelease,
) -> Result<Vec<(String, WorkloadSpec)>, SpecError> {
    let definition = AppDefinition {
        name: &"shop".parse().unwrap(),
        namespace: &"default".parse().unwrap(),
        settings: &AppSettings::of(settings.clone()),
        release,
        origin: "here",
        is_private: true,
        main_process: None,
    };
    definition.workloads()
}

/// The request form of each workload, by its name.
fn requests(settings: &Value, release: &AppRelease) -> BTreeMap<String, Value> {
    let specs = translate(settings, release).unwrap().into_iter();
    specs
        .map(|(_, it)| (it.name.to_string(), it.to_request()))
        .collect()
}

fn web(settings: &Value) -> Value {
    requests(settings, &release()).remove("shop").unwrap()
}
