//! The inputs of a plan besides the Dockerfile.

use std::collections::{BTreeMap, BTreeSet};

/// The settings of one build.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlanOptions {
    /// The stage to build. The last one by default.
    pub target: Option<String>,
    /// Values for `ARG`.
    pub args: BTreeMap<String, String>,
    /// Labels to add to the result.
    pub labels: BTreeMap<String, String>,
    /// The IDs of the secrets that the build has.
    pub secrets: BTreeSet<String>,
    /// The architecture of the node, in OCI or kernel spelling. Empty before a node is chosen.
    pub architecture: String,
}

impl PlanOptions {
    /// The node's architecture, or this program's before a node is chosen.
    pub(crate) fn assumed_architecture(&self) -> &str {
        oci_architecture(match self.architecture.as_str() {
            "" if cfg!(target_arch = "aarch64") => "aarch64",
            "" => "x86_64",
            name => name,
        })
    }

    /// The global arguments that exist without an `ARG`.
    pub(crate) fn predefined_args(&self) -> BTreeMap<String, String> {
        let architecture = self.assumed_architecture();
        let platform = format!("linux/{architecture}");
        let mut args = BTreeMap::new();
        for prefix in ["BUILD", "TARGET"] {
            for (suffix, value) in [
                ("PLATFORM", platform.as_str()),
                ("OS", "linux"),
                ("ARCH", architecture),
                ("VARIANT", ""),
            ] {
                let name = format!("{prefix}{suffix}");
                let value = self.args.get(&name).map_or(value, String::as_str);
                args.insert(name, value.to_owned());
            }
        }
        args
    }
}

/// Converts the kernel's name of an architecture to the OCI spelling.
pub fn oci_architecture(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Proxy arguments reach `RUN` without an `ARG`.
pub(crate) fn is_proxy_arg(name: &str) -> bool {
    [
        "http_proxy",
        "https_proxy",
        "ftp_proxy",
        "no_proxy",
        "all_proxy",
    ]
    .iter()
    .any(|proxy| name.eq_ignore_ascii_case(proxy))
}
