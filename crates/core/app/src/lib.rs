//! Translates an app's settings into its build and its workloads. The CLI and the server share
//! these rules, and the crate does no I/O.

#![forbid(unsafe_code)]

mod addon;
mod build;
mod edit;
mod exposure;
mod identity;
mod login;
mod patch;
mod private_files;
mod process;
mod sources;
mod translate;
mod volumes;

pub use addon::{Addon, AddonKind, addons};
pub use build::{BuildSettings, WEB_PORTS, release_of, source_digest};
pub use edit::RouteAddress;
pub use identity::{default_name, origin_of};
pub use login::check_login_request;
pub use patch::{SettingsPatch, parse_port, parse_volume_path};
pub use private_files::{holds_credentials, is_example};
pub use sources::SourcedSettings;
pub use translate::{AppDefinition, sets_variable};
pub use volumes::mount_path;

use prism_spec::{SpecError, TextPosition};
use serde_json::Value;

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
