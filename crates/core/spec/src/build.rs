//! The `build` field of spec files. The client builds the image and submits its digest as `image`.

use std::collections::BTreeMap;

/// How to build a spec's image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildSpec {
    /// Name of the result.
    pub image: String,
    /// Context directory, relative to the spec file until the client resolves it.
    pub context: String,
    /// Path of the Dockerfile, relative to the context.
    pub dockerfile: Option<String>,
    /// Stage to build.
    pub target: Option<String>,
    /// Values of `ARG` instructions.
    pub args: BTreeMap<String, String>,
    /// Secrets for secret mounts, as `NAME` or `ID=NAME`.
    pub secrets: Vec<String>,
    /// Network rules of `RUN` steps, or `none`. Empty selects the server's default.
    pub network: Vec<String>,
    /// Whether the image replaces running work, so that an overtaken build must not be used.
    pub must_be_latest: bool,
}

impl BuildSpec {
    /// Why `network` is refused. A step could copy the relay's certificate into its image.
    pub const NO_REQUEST_RULES: &str =
        "a build's rules cannot name methods or paths; allow the whole host";

    /// Splits an entry of `secrets` into the mount's ID and the secret's name.
    pub fn secret_mount(text: &str) -> (String, String) {
        let (id, name) = match text.split_once('=') {
            // Docker's spelling.
            Some(("id", name)) => (name, name),
            pair => pair.unwrap_or((text, text)),
        };
        (id.to_owned(), name.to_owned())
    }
}
