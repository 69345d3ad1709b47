//! The E2B settings that have no native field. They are stored as an annotation of the sandbox.

use prism_api::SandboxView;
use prism_types::Labels;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const ANNOTATION: &str = "e2b";

/// The default applies to a sandbox that was created through the native API.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    pub(crate) template: String,
    pub(crate) build: Option<String>,
    pub(crate) alias: Option<String>,
    pub(crate) metadata: Labels,
    /// The template's default user.
    pub(crate) user: Option<String>,
    /// The template's working directory.
    pub(crate) workdir: Option<String>,
    /// Whether ports accept requests without the traffic token.
    pub(crate) public_ports: bool,
    /// The `Host` header for requests to ports.
    pub(crate) mask_request_host: Option<String>,
    /// Whether neither the request nor the template stated the memory.
    pub(crate) has_default_memory: bool,
}

impl Settings {
    pub(crate) fn of(view: &SandboxView) -> Option<Self> {
        serde_json::from_str(view.annotations.as_ref()?.get(ANNOTATION)?).ok()
    }

    pub(super) fn annotations(&self) -> Value {
        json!({ANNOTATION: json!(self).to_string()})
    }
}
