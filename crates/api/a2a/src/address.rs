//! Reads the type that a path names, and determines the URL that its card advertises.

use axum::http::HeaderMap;
use axum::http::request::Parts;
use url::Url;

const PREFIX: &str = "/a2a/";
const CARD_PATH: &str = ".well-known/agent-card.json";

/// An agent type and its namespace.
#[derive(Clone, Debug)]
pub(crate) struct TypeAddress {
    pub namespace: String,
    pub name: String,
}

pub(crate) enum TypeResource {
    Card,
    Endpoint,
}

/// The server's address from the caller's side.
#[derive(Debug)]
pub(crate) struct ServerAddress {
    public_url: Option<Url>,
}

impl ServerAddress {
    pub fn new(public_url: Option<&str>) -> Self {
        Self {
            public_url: public_url.and_then(|url| Url::parse(url).ok()),
        }
    }

    /// Returns the path below `/a2a/`. A proxy may or may not remove the public URL's own path.
    pub fn below_prefix<'a>(&self, path: &'a str) -> Option<&'a str> {
        let base = self.public_url.as_ref().map_or("", Url::path);
        let below_base = path.strip_prefix(base.trim_end_matches('/'));
        below_base
            .and_then(|rest| rest.strip_prefix(PREFIX))
            .or_else(|| path.strip_prefix(PREFIX))
    }

    pub fn resolve(&self, path: &str) -> Option<(TypeAddress, TypeResource)> {
        let mut segments = self.below_prefix(path)?.splitn(3, '/');
        let mut name = || segments.next().filter(|name| !name.is_empty());
        let address = TypeAddress {
            namespace: name()?.to_owned(),
            name: name()?.to_owned(),
        };
        match segments.next() {
            None | Some("") => Some((address, TypeResource::Endpoint)),
            Some(CARD_PATH) => Some((address, TypeResource::Card)),
            Some(_) => None,
        }
    }

    /// Returns the endpoint's URL. Without a public URL, that is where the request was sent.
    pub fn endpoint(&self, of: &TypeAddress, request: &Parts, tls: bool) -> Option<String> {
        let base = self.public_url.clone();
        let base = base.or_else(|| requested_url(request, tls))?;
        let base = base.as_str().trim_end_matches('/');
        Some(format!("{base}{PREFIX}{}/{}", of.namespace, of.name))
    }
}

/// `X-Forwarded-*` headers need no list of trusted proxies, because they affect only the sender's
/// own card, which shared caches must not store.
fn requested_url(request: &Parts, tls: bool) -> Option<Url> {
    let header = |name| first_value(&request.headers, name);
    let host = header("x-forwarded-host").or(header("host"));
    let host = host.or(request.uri.authority().map(|it| it.as_str()))?;
    let is_https = header("x-forwarded-proto").map_or(tls, |it| it.eq_ignore_ascii_case("https"));
    let scheme = if is_https { "https" } else { "http" };
    let origin = Url::parse(&format!("{scheme}://{host}")).ok()?.origin();
    let mut url = Url::parse(&origin.ascii_serialization()).ok()?;
    url.set_path(header("x-forwarded-prefix").unwrap_or_default());
    Some(url)
}

fn first_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().ok()?.split(',').next()?.trim())
}
