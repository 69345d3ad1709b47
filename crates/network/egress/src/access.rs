//! Decides what an allowed connection may carry: which hosts it may name, which HTTP requests pass,
//! and which of them get secrets.

use hyper::header::{HOST, HeaderName, UPGRADE};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use prism_types::{RequestPattern, is_private};

use crate::policy::{Policy, Route};

/// Servers and frameworks that honour these headers replace the request's method.
const METHOD_OVERRIDES: [&str; 3] = [
    "x-http-method-override",
    "x-http-method",
    "x-method-override",
];
/// These replace the path. An upgrade replaces HTTP altogether.
const OTHER_OVERRIDES: [&str; 3] = ["x-original-url", "x-rewrite-url", "upgrade"];

/// What a connection may carry to one host.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HostAccess {
    Open,
    /// Only the requests that match a request rule.
    Filtered,
    /// Only calls through the meter, to one of these APIs.
    Metered(Vec<usize>),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("`network` does not allow this request's host")]
    Host,
    #[error("no rule in `network` allows {0}")]
    Request(String),
}

impl Policy {
    /// Returns `None`, and records a denial, if a connection on this route may not name `host`.
    pub(crate) fn host_access(
        &self,
        route: &Route,
        host: &str,
        is_tls: bool,
    ) -> Option<HostAccess> {
        let mut apis = self.models.named(host, route.to.port());
        if !apis.is_empty() {
            // The key goes only to an address that the node resolved, and only with the URL's scheme.
            apis.retain(|api| route.apis.contains(api) && self.models.is_tls(*api) == is_tls);
            if apis.is_empty() {
                self.record_model_denial(host, route);
            }
            return (!apis.is_empty()).then_some(HostAccess::Metered(apis));
        }
        if !route.apis.is_empty() && !self.is_other_server(route, host) {
            self.record_model_denial(host, route);
            return None;
        }
        let rules = self.rules();
        let is_resolved = || route.names.iter().any(|name| name == host);
        // A filtered host's server could answer to any name, and a name never opens a private address.
        let is_open = route.allows_any_host
            || rules.allows_name(host, route.to.port())
                && (!route.is_filtered || is_resolved() && !is_private(route.to.ip()));
        if is_open {
            return Some(HostAccess::Open);
        }
        let mut filters = rules.request_rules(route.to, host);
        if filters.any(|rule| rule.intercepts_tls() == is_tls) {
            return Some(HostAccess::Filtered);
        }
        self.record_denial(format!("{host:?} at {}", route.to));
        None
    }

    /// Whether `host` can be taken for another server at the address of a model API, as on a CDN.
    fn is_other_server(&self, route: &Route, host: &str) -> bool {
        let is_public_name = route.proxy.is_none()
            && !is_private(route.to.ip())
            && crate::placeholders::is_public_name(host);
        !route.apis.iter().any(|api| self.models.owns_address(*api))
            && (is_public_name || route.names.iter().any(|name| name == host))
    }

    fn record_model_denial(&self, host: &str, route: &Route) {
        self.record_denial(format!(
            "{host:?} at {} (a model API is reachable only by its URL)",
            route.to
        ));
    }

    /// Checks a request and adds its secrets. `verified_host` is the server name of a TLS connection.
    pub(crate) fn admit(
        &self,
        route: &Route,
        verified_host: Option<&str>,
        request: &mut Parts,
    ) -> Result<HostAccess, Refusal> {
        let is_tls = verified_host.is_some();
        let host = sanitize(request)
            .filter(|host| verified_host.is_none_or(|verified| verified == host))
            .ok_or(Refusal::Host)?;
        let access = self
            .host_access(route, &host, is_tls)
            .ok_or(Refusal::Host)?;
        let rules = self.rules();
        let is_match = rules
            .request_rules(route.to, &host)
            .filter_map(|rule| rule.request.as_deref())
            .any(|pattern| pattern.is_tls == is_tls && matches(pattern, request));
        if access == HostAccess::Filtered && !is_match {
            let description = describe(request, &host, route.to.port(), is_tls);
            self.record_denial(description.clone());
            return Err(Refusal::Request(description));
        }
        if is_match || !rules.limits_secrets(route.to, &host) {
            self.add_credentials(route, &host, is_tls, request)
                .ok_or(Refusal::Host)?;
        }
        Ok(access)
    }

    fn add_credentials(
        &self,
        route: &Route,
        host: &str,
        is_tls: bool,
        request: &mut Parts,
    ) -> Option<()> {
        for credential in self.credentials(route, host).filter(|it| it.tls == is_tls) {
            let (name, value) = credential.header.split_once(": ")?;
            let name = HeaderName::try_from(name).ok()?;
            request.headers.insert(name, value.try_into().ok()?);
        }
        Some(())
    }
}

/// Makes a request name exactly one host, and returns that host. Returns `None` if it is unsafe.
fn sanitize(request: &mut Parts) -> Option<String> {
    let host_header = request.headers.get(HOST)?.clone();
    let authority = Authority::try_from(host_header.as_bytes())
        .ok()
        .filter(|it| !it.as_str().contains('@'))?;
    // CONNECT leads to other hosts, and TRACE echoes credentials. Some proxies ignore case.
    let method = request.method.as_str().to_ascii_uppercase();
    if matches!(method.as_str(), "CONNECT" | "TRACE")
        || request.uri.authority().is_some_and(|it| *it != authority)
    {
        return None;
    }
    request.headers.insert(HOST, host_header);
    // Allow only WebSocket upgrades. HTTP/2 would hide the host names of later requests.
    if let Some(protocol) = request
        .headers
        .remove(UPGRADE)
        .filter(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
    {
        request.headers.insert(UPGRADE, protocol);
    }
    let host = authority.host().trim_matches(['[', ']']);
    Some(host.trim_end_matches('.').to_ascii_lowercase())
}

fn matches(pattern: &RequestPattern, request: &Parts) -> bool {
    let query = request.uri.query().unwrap_or_default();
    pattern.matches(request.method.as_str(), request.uri.path(), query)
        && request.headers.iter().all(|(name, value)| {
            // CGI does not distinguish these characters.
            let name = name.as_str().replace(['_', '.'], "-");
            !OTHER_OVERRIDES.contains(&name.as_str())
                && (!METHOD_OVERRIDES.contains(&name.as_str())
                    || value.to_str().is_ok_and(|it| pattern.has_method(it)))
        })
}

/// Has the form of a request rule. The query is left out, because it may hold a token.
fn describe(request: &Parts, host: &str, port: u16, is_tls: bool) -> String {
    let scheme = if is_tls { "" } else { "http://" };
    let host = match host.contains(':') {
        true => format!("[{host}]"),
        false => host.to_owned(),
    };
    let port = match (is_tls, port) {
        (true, 443) | (false, 80) => String::new(),
        _ => format!(":{port}"),
    };
    let (method, path) = (&request.method, request.uri.path());
    format!("{method} {scheme}{host}{port}{path}")
}
