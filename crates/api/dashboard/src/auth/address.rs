//! Determines the address that the browser uses, and refuses changes from other origins.
//!
//! `X-Forwarded-*` headers need no list of trusted proxies. They affect only the sender's own
//! response, and another site cannot make a browser send them, because pages never allow CORS.

use axum::http::{HeaderMap, StatusCode};
use url::Url;

use super::AuthError;
use super::headers::text;
use super::public_url::{PublicUrl, is_base_path};

/// The dashboard's address from the browser's side.
#[derive(Debug)]
pub(super) struct Address {
    /// Empty, or a path such as `/prism`.
    pub(super) base: String,
    /// Distinguishes the cookies of clusters that share a host.
    pub(super) port: Option<u16>,
    pub(super) is_https: bool,
    /// The host name or IP address, without brackets.
    pub(super) host: String,
    origin: String,
    public_origin: Option<String>,
}

impl Address {
    pub(super) fn of(headers: &HeaderMap, public: Option<&PublicUrl>, tls: bool) -> Self {
        let first = |name: &str| Some(text(headers, name)?.split(',').next()?.trim());
        let host = first("x-forwarded-host")
            .or(first("host"))
            .unwrap_or_default();
        let public_scheme = public
            .filter(|url| url.0.authority() == host)
            .map(|url| url.0.scheme());
        let scheme = first("x-forwarded-proto").or(public_scheme);
        let is_https = scheme.map_or(tls, |scheme| scheme.eq_ignore_ascii_case("https"));
        let scheme = if is_https { "https" } else { "http" };
        let own = Url::parse(&format!("{scheme}://{host}")).ok();
        let prefix = first("x-forwarded-prefix").map(|path| path.trim_end_matches('/'));
        let prefix = prefix.filter(|path| is_base_path(path));
        Self {
            base: public
                .map(PublicUrl::base)
                .or(prefix)
                .unwrap_or_default()
                .to_owned(),
            port: public
                .map(|url| &url.0)
                .or(own.as_ref())
                .and_then(Url::port),
            is_https,
            host: own
                .as_ref()
                .and_then(Url::host_str)
                .unwrap_or("localhost")
                .replace(['[', ']'], ""),
            origin: own.map_or("an unknown host".to_owned(), |url| {
                url.origin().ascii_serialization()
            }),
            public_origin: public.map(|url| url.0.origin().ascii_serialization()),
        }
    }

    /// Returns a page's absolute address, preferring the public URL.
    pub(super) fn url(&self, target: &str) -> String {
        let origin = self.public_origin.as_ref().unwrap_or(&self.origin);
        format!("{origin}{}{target}", self.base)
    }

    /// Whether the browser may be using plain HTTP.
    pub(super) fn allows_http(&self) -> bool {
        !self.is_https
            || self
                .public_origin
                .as_ref()
                .is_some_and(|origin| origin.starts_with("http:"))
    }

    /// Prevents cross-site request forgery. `SameSite` cookies alone would trust the ports that
    /// workloads publish on this host.
    pub(super) fn check_origin(&self, headers: &HeaderMap) -> Result<(), AuthError> {
        let origin = text(headers, "origin");
        let is_own = match text(headers, "sec-fetch-site") {
            Some("same-origin") => true,
            // Browsers send this header only to HTTPS and loopback addresses.
            Some("none") | None => origin.is_some_and(|origin| self.is_own(origin)),
            Some(_) => false,
        };
        if is_own {
            return Ok(());
        }
        let own = self.public_origin.as_ref().unwrap_or(&self.origin);
        let message = match origin {
            Some(origin) => format!(
                "This request came from {origin}, but the dashboard is at {own}. Nothing was changed. If you use a proxy, set --public-url on prismd to the proxy's address."
            ),
            None => format!("This request needs the header `Origin: {own}`. Nothing was changed."),
        };
        Err(AuthError::new(StatusCode::FORBIDDEN, message))
    }

    fn is_own(&self, origin: &str) -> bool {
        // A proxy may terminate TLS without reporting it.
        let with_tls = self.origin.replacen("http:", "https:", 1);
        origin == self.origin || origin == with_tls || self.public_origin.as_deref() == Some(origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::headers::parse;

    fn allows(lines: &str) -> bool {
        let headers = parse(&format!("host: a.test:4400\n{lines}"));
        let public: PublicUrl = "http://proxy.test/prism".parse().unwrap();
        Address::of(&headers, Some(&public), false)
            .check_origin(&headers)
            .is_ok()
    }

    #[test]
    fn changes_are_allowed_directly_and_through_proxies() {
        for lines in [
            "origin: http://a.test:4400",
            "origin: https://a.test:4400",
            "origin: http://proxy.test",
            "origin: http://b.test\nx-forwarded-host: b.test:80, inner.test",
            "origin: https://b.test\nsec-fetch-site: same-origin",
        ] {
            assert!(allows(lines), "{lines}");
        }
    }

    #[test]
    fn changes_from_other_origins_are_refused() {
        for lines in [
            "",
            "origin: null",
            "origin: http://a.test:8080",
            "origin: http://proxy.test.b.test",
            "origin: http://a.test:4400\nx-forwarded-proto: https",
            "origin: http://a.test:4400\nsec-fetch-site: same-site",
        ] {
            assert!(!allows(lines), "{lines}");
        }
    }

    #[test]
    fn a_forwarded_prefix_must_be_a_plain_path() {
        for (prefix, base) in [("/a/b/", "/a/b"), ("//b.test", ""), ("/a\"", ""), ("a", "")] {
            let headers = parse(&format!("x-forwarded-prefix: {prefix}"));
            assert_eq!(Address::of(&headers, None, false).base, base);
        }
    }
}
