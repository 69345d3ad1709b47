//! Translates an app's settings into its build and its workloads. The CLI and the server share
//! these rules, and the crate does no I/O.

#![forbid(unsafe_code)]

mod addon;
mod build;
mod exposure;
mod private_files;
mod process;
mod translate;
mod volumes;

pub use addon::{Addon, AddonKind, addons, pin_addon_images};
pub use build::{BuildSettings, WEB_PORTS, release_of, source_digest};
pub use private_files::{holds_credentials, is_example};
pub use translate::{AppDefinition, sets_variable};

use prism_spec::{AppSettings, SpecError, TextPosition};
use serde_json::{Value, json};

/// An error in one field of the settings. A caller that has their file can add the position.
fn invalid(field: &str, message: impl Into<String>) -> SpecError {
    SpecError {
        file: "settings".to_owned(),
        position: TextPosition::default(),
        field: field.to_owned(),
        message: message.into(),
        cause: None,
    }
}

/// The entries of a field that takes one value or a list.
pub fn entries(value: &Value) -> Vec<Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items.clone(),
        one => vec![one.clone()],
    }
}

/// The settings after a deploy of a source: its file replaces the previous one, and `patch` follows.
pub fn edited(
    settings: &AppSettings,
    previous_file: Option<&AppSettings>,
    file: Option<&AppSettings>,
    patch: &AppSettings,
) -> AppSettings {
    let (mut new, empty) = (settings.clone(), AppSettings::default());
    let (previous_file, file) = (previous_file.unwrap_or(&empty), file.unwrap_or(&empty));
    new.apply_file(previous_file, file);
    // A list is one value in a patch, but the entries that flags have added must outlast the file's.
    for list in ["secrets", "volumes"] {
        let (from_file, mut all) = (entries(previous_file.get(list)), entries(file.get(list)));
        let key =
            |it: &Value| volumes::mount_path(it).or_else(|| it["name"].as_str().map(str::to_owned));
        let mut added = entries(settings.get(list));
        added.retain(|it| {
            from_file
                .iter()
                .chain(&all)
                .all(|other| key(other) != key(it))
        });
        if !added.is_empty() {
            all.extend(added);
            new.0.insert(list.to_owned(), all.into());
        }
    }
    // A pinned image must not keep a server that has left the file.
    let earlier = previous_file.get("with").as_object().into_iter().flatten();
    for (name, _) in earlier.filter(|(name, _)| file.get("with")[*name].is_null()) {
        new.apply(&AppSettings::of(json!({"with": {name: null}})));
    }
    new.apply(patch);
    pin_addon_images(&mut new, settings);
    new
}
