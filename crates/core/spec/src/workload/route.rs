//! HTTP and HTTPS routes by host name.

use prism_types::{PortProtocol, PublishedPort};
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
    /// The stated `login`; see [`Self::required_login`]. Needs data format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<RouteLogin>,
}

/// The lowest role in the workload's namespace that may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteLogin {
    /// The route is public on purpose.
    Off,
    /// Any role.
    Viewer,
    /// Submitters, operators and administrators.
    Submitter,
    /// Operators and administrators.
    Operator,
    /// Administrators.
    Admin,
}

impl RouteLogin {
    /// All values, from the least to the most restrictive.
    pub const ALL: [Self; 5] = [
        Self::Off,
        Self::Viewer,
        Self::Submitter,
        Self::Operator,
        Self::Admin,
    ];

    /// The spelling in specs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Viewer => "viewer",
            Self::Submitter => "submitter",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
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
    /// The role that visitors need, or `None` for a public route.
    pub fn required_login(&self) -> Option<RouteLogin> {
        self.login.filter(|login| *login != RouteLogin::Off)
    }

    /// The host and path as `HOST[/PATH]`.
    pub fn address(&self) -> String {
        format!("{}{}", self.host, self.path.trim_end_matches('/'))
    }

    /// Whether both routes have the same host and path.
    pub fn has_address_of(&self, other: &Self) -> bool {
        self.host == other.host && self.path == other.path
    }

    /// Describes a published port or route of one workload that bypasses a route's login.
    pub fn login_bypass(routes: &[Self], publish: &[PublishedPort]) -> Option<String> {
        let mut protected = routes.iter().filter(|it| it.required_login().is_some());
        protected.find_map(|route| {
            let (host, path, port) = (&route.host, &route.path, route.port);
            if publish.iter().any(|it| it.inside == port && it.protocol == PortProtocol::Tcp) {
                return Some(format!(
                    "{host}{path} requires a login, but port {port} is also published without one; remove the published port"
                ));
            }
            // Servers have many spellings for a path, such as `//admin`, and most ignore the host.
            let wider = routes.iter().find(|it| {
                it.port == port && it.required_login() < route.required_login() && it.matches_path(path)
            })?;
            Some(format!(
                "{}{} reaches the pages of {host}{path} without their login; give both routes the same `login`",
                wider.host, wider.path
            ))
        })
    }

    /// Whether the route covers a request's path: `/api` covers `/api/users`, but not `/apix`.
    pub fn matches_path(&self, path: &str) -> bool {
        let prefix = self.path.trim_end_matches('/');
        let is_boundary = |rest: &str| rest.is_empty() || rest.starts_with(['/', '?']);
        prefix.is_empty() || path.strip_prefix(prefix).is_some_and(is_boundary)
    }
}
