//! The server of a model API, as its base URL names it.

use core::net::{IpAddr, Ipv6Addr};
use std::fmt;
use std::str::FromStr;

use super::ModelApi;
use crate::{EgressRule, HOST_NAMES, Name, is_host_name, service_net};

/// The parts of a base URL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelOrigin {
    /// Whether the scheme is `https`.
    pub is_tls: bool,
    /// A lowercase host name, or an IP address without brackets.
    pub host: String,
    /// The stated port, or the scheme's.
    pub port: u16,
    /// Empty, or a path without a trailing slash.
    pub path: String,
}

/// Why a base URL is refused. No message repeats the URL, which may contain a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ModelUrlError {
    /// The scheme is missing or unknown.
    #[error("expected a URL that starts with http:// or https://")]
    Scheme,
    /// It has a user or password.
    #[error("the URL contains a login; remove it, and name the key with `secret`")]
    Login,
    /// It has a query or fragment.
    #[error("the URL contains a query or fragment; write only the base URL")]
    Query,
    /// The host is neither a name nor an address.
    #[error(
        "the URL has no valid host; expected a name such as llm.example.com, an IP address, or a workload as NAME or NAME.NAMESPACE.prism.internal"
    )]
    Host,
    /// The host is the sandbox's own loopback interface.
    #[error("localhost is the sandbox itself: to reach the node, write host.prism.internal")]
    Loopback,
    /// The port is not a number in range.
    #[error("the URL has an invalid port; expected 1 to 65535")]
    Port,
    /// The path has a character or segment that clients would rewrite.
    #[error("the URL has an invalid path; use letters, digits and -._~%:+= between single slashes")]
    Path,
}

impl ModelOrigin {
    /// `HOST:PORT`, with brackets around an IPv6 address.
    pub fn authority(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    /// The entry of `services` for the host, if it names a workload.
    fn service(&self) -> Option<&str> {
        let host = self.host.as_str();
        if HOST_NAMES.contains(&host) {
            return None;
        }
        let qualified = host.strip_suffix(service_net::DOMAIN);
        let qualified = qualified.and_then(|rest| rest.strip_suffix('.'));
        qualified.or((!host.contains(['.', ':'])).then_some(host))
    }

    fn check_host(&self) -> Result<(), ModelUrlError> {
        let host = self.host.as_str();
        let address = host.parse::<IpAddr>().ok().map(|it| it.to_canonical());
        let last_label = host.rsplit('.').next().unwrap_or(host);
        if last_label == "localhost"
            || address.is_some_and(|it| it.is_loopback() || it.is_unspecified())
        {
            return Err(ModelUrlError::Loopback);
        }
        // Clients read names such as `127.1` and `0x7f000001` as addresses.
        let is_number =
            last_label.starts_with("0x") || last_label.bytes().all(|b| b.is_ascii_digit());
        let is_workload = |grant: &str| {
            grant.contains('.') == host.contains('.')
                && grant.splitn(2, '.').all(|it| it.parse::<Name>().is_ok())
        };
        let is_name = is_host_name(host) && !is_number && self.service().is_none_or(is_workload);
        match address.is_some() || is_name {
            true => Ok(()),
            false => Err(ModelUrlError::Host),
        }
    }
}

const fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

fn is_segment(segment: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-._~%:+=".contains(&b);
    !matches!(segment, "" | "." | "..") && segment.bytes().all(is_plain)
}

impl FromStr for ModelOrigin {
    type Err = ModelUrlError;

    fn from_str(url: &str) -> Result<Self, ModelUrlError> {
        let (scheme, rest) = url.split_once("://").ok_or(ModelUrlError::Scheme)?;
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "https" => true,
            "http" => false,
            _ => return Err(ModelUrlError::Scheme),
        };
        // A password can contain a slash, so the login may reach beyond the authority.
        if rest.contains('@') {
            return Err(ModelUrlError::Login);
        }
        if rest.contains(['?', '#']) {
            return Err(ModelUrlError::Query);
        }
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, port.parse().unwrap_or(0)),
            _ => (authority, default_port(is_tls)),
        };
        let host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().ok().map(|it| it.to_string()),
            None if host.contains(':') => None,
            None => Some(host.trim_end_matches('.').to_ascii_lowercase()),
        };
        let origin = Self {
            is_tls,
            host: host.ok_or(ModelUrlError::Host)?,
            port,
            path: path.trim_end_matches('/').to_owned(),
        };
        origin.check_host()?;
        if port == 0 {
            return Err(ModelUrlError::Port);
        }
        match origin.path.split('/').skip(1).all(is_segment) {
            true => Ok(origin),
            false => Err(ModelUrlError::Path),
        }
    }
}

/// The URL without a default port.
impl fmt::Display for ModelOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        let authority = self.authority();
        let short = authority.strip_suffix(&format!(":{}", default_port(self.is_tls)));
        write!(f, "{scheme}://{}{}", short.unwrap_or(&authority), self.path)
    }
}

impl ModelApi {
    /// The parts of [`Self::base_url`]. A URL that the decoder would refuse has an empty host.
    pub fn origin(&self) -> ModelOrigin {
        self.base_url().parse().unwrap_or_default()
    }

    /// The entry of `services` for the server, if it is a workload of the cluster.
    pub fn service(&self) -> Option<String> {
        let origin = self.base_url().parse::<ModelOrigin>().ok()?;
        origin.service().map(str::to_owned)
    }

    /// Whether the server is the node, or has an address that `internet` excludes.
    pub fn is_private(&self) -> bool {
        let rule = self.origin().authority().parse::<EgressRule>();
        rule.is_ok_and(|rule| rule.allows_private())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ModelProvider;

    fn api(url: &str) -> ModelApi {
        ModelApi {
            provider: ModelProvider::OpenAi,
            url: Some(url.to_owned()),
            keep_bodies: false,
        }
    }

    #[test]
    fn a_url_has_one_spelling() {
        for (written, normal) in [
            (
                "HTTPS://LLM.Example.com.:443/V1/",
                "https://llm.example.com/V1",
            ),
            ("http://llm:8080/", "http://llm:8080"),
            ("https://a.example:80", "https://a.example:80"),
            ("http://[FD00:0::1]/v1", "http://[fd00::1]/v1"),
            ("http://[fd00::1]:81", "http://[fd00::1]:81"),
        ] {
            assert_eq!(api(written).origin().to_string(), normal);
        }
    }

    #[test]
    fn a_bad_url_is_refused_with_its_cause() {
        use ModelUrlError::*;
        for (cause, urls) in [
            (Scheme, "a.example ftp://a.example"),
            (Login, "https://u:p@a.example https://u:1/2@a.example"),
            (Query, "https://a.example/v1?key=1 https://a.example#a"),
            (Host, "http:// http://*.a.example http://127.1 http://a_b"),
            (Host, "http://llm.prism.internal http://fd00::1 http://[a]"),
            (Loopback, "http://localhost:1 http://127.0.0.2 http://[::1]"),
            (Loopback, "http://0.0.0.0:1 http://[::ffff:127.0.0.1]"),
            (Port, "http://a:0 http://a:65536 http://a:"),
            (Path, "http://a/../b http://a//b http://a/{b}"),
        ] {
            for url in urls.split(' ') {
                assert_eq!(url.parse::<ModelOrigin>(), Err(cause), "{url}");
            }
        }
    }

    #[test]
    fn a_host_is_a_workload_a_private_address_or_public() {
        for (host, service, is_private) in [
            ("llm", Some("llm"), false),
            ("llm.team.prism.internal", Some("llm.team"), false),
            ("host.prism.internal", None, true),
            ("10.0.0.7", None, true),
            ("[fd00::1]", None, true),
            ("llm.example.com", None, false),
        ] {
            let api = api(&format!("http://{host}:8080/v1"));
            assert_eq!(api.service().as_deref(), service, "{host}");
            assert_eq!(api.is_private(), is_private, "{host}");
        }
    }
}
