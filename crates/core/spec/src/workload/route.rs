//! HTTP and HTTPS routes by host name.

use serde::{Deserialize, Serialize};

/// One entry of `routes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteSpec {
    /// A host name in lower case. A leading `*.` matches exactly one label.
    pub host: String,
    /// A prefix of whole path segments. Only the default, `/`, ends with a slash.
    pub path: String,
    /// The port inside the instances.
    pub port: u16,
    /// The source of the certificate.
    #[serde(default)]
    pub tls: RouteTls,
}

/// The source of a route's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RouteTls {
    /// HTTP only.
    #[default]
    Off,
    /// A certificate from ACME.
    Auto,
    /// PEM data in secrets of the workload's namespace.
    Secret {
        /// The secret with the certificate chain.
        cert: String,
        /// The secret with the private key.
        key: String,
    },
}

impl RouteSpec {
    /// Whether the route covers a request's path: `/api` covers `/api/users`, but not `/apix`.
    pub fn matches_path(&self, path: &str) -> bool {
        let prefix = self.path.trim_end_matches('/');
        let is_boundary = |rest: &str| rest.is_empty() || rest.starts_with(['/', '?']);
        prefix.is_empty() || path.strip_prefix(prefix).is_some_and(is_boundary)
    }
}
