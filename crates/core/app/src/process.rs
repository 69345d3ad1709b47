//! Lists the processes of an app other than `web`.

use std::collections::BTreeMap;

use prism_spec::{AppRelease, AppSettings, SpecError};
use serde_json::{Value, json};

use crate::invalid;

/// Each process with its own workload fields. `processes` overrides the Procfile.
pub(crate) fn workers(
    settings: &AppSettings,
    release: &AppRelease,
) -> Result<BTreeMap<String, AppSettings>, SpecError> {
    let command = |text: &str| AppSettings::of(json!({"command": text}));
    let mut all = BTreeMap::from_iter(
        release
            .processes
            .iter()
            .map(|(name, it)| (name.clone(), command(it))),
    );
    let table = settings.get("processes");
    if !table.is_null() && !table.is_object() {
        return Err(invalid(
            "processes",
            "expected a table such as {worker: python worker.py}",
        ));
    }
    for (name, value) in table.as_object().into_iter().flatten() {
        let refuse = |why: &str| Err(invalid(&format!("processes.{name}"), why));
        match (name.as_str(), value) {
            ("web", _) => {
                return refuse("set the web process with the top-level fields, such as `command`");
            }
            ("release", _) => return refuse("set the release command with `update.before`"),
            (_, Value::Bool(false)) => drop(all.remove(name)),
            (_, Value::String(text)) => drop(all.insert(name.clone(), command(text))),
            (_, Value::Object(fields))
                if fields.contains_key("command") || all.contains_key(name) =>
            {
                all.entry(name.clone())
                    .or_default()
                    .apply(&AppSettings::of(value.clone()));
            }
            // These settings apply again if the process returns to the Procfile.
            (_, Value::Object(_)) => {}
            _ => return refuse("expected a command, a table of workload fields, or false"),
        }
    }
    Ok(all)
}

/// Removes the settings that apply only to the web process. As for a release command, the image's
/// entrypoint and health check are left out, because they belong to its server.
pub(crate) fn without_web_fields() -> AppSettings {
    AppSettings::of(json!({
        "publish": null, "routes": null, "ports": null, "proxy_protocol": null, "allow_namespaces": null,
        "scale": null, "args": null, "entrypoint": [], "health": "none",
    }))
}

/// Whether the fields describe a process that has neither a port nor a health check.
pub(crate) fn is_unwatched(fields: &AppSettings) -> bool {
    let is_unchecked = match fields.get("health") {
        Value::Null => fields.get("env")["PORT"].is_null(),
        health => health == "none",
    };
    is_unchecked && fields.get("publish").is_null() && fields.get("routes").is_null()
}
