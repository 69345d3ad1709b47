//! Translates an app's settings into its build and its workloads. The CLI and the server share
//! these rules, and the crate does no I/O.

#![forbid(unsafe_code)]

mod addon;
mod build;
mod exposure;
mod process;
mod translate;
mod volumes;

pub use addon::{Addon, AddonKind, addons, pin_addon_images};
pub use build::{BuildSettings, WEB_PORTS, release_of};
pub use translate::{AppDefinition, sets_variable};

use prism_spec::{AppSettings, SpecError, TextPosition};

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
pub fn entries(value: &serde_json::Value) -> Vec<serde_json::Value> {
    match value {
        serde_json::Value::Null => Vec::new(),
        serde_json::Value::Array(items) => items.clone(),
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
    new.apply_file(previous_file.unwrap_or(&empty), file.unwrap_or(&empty));
    new.apply(patch);
    pin_addon_images(&mut new, settings);
    new
}
