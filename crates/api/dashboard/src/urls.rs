//! Builds links that keep the base path, the namespace and a page's filters.

use axum::http::Uri;
use axum::response::{IntoResponse, Redirect};
use url::form_urlencoded;

use crate::{PageContext, PageResult};

/// The address of the current page.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    /// The prefix that a proxy adds, or the empty string.
    pub(crate) base: String,
    pub(crate) path: String,
    /// Decoded parameters. Forms send empty values for unused filters, so those are dropped.
    pub(crate) query: Vec<(String, String)>,
}

impl Location {
    pub(crate) fn new(base: &str, uri: &Uri) -> Self {
        let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        Self {
            base: base.to_owned(),
            path: uri.path().to_owned(),
            query: query
                .into_owned()
                .filter(|(name, value)| {
                    !value.is_empty() && (name != "search" || !value.trim().is_empty())
                })
                .collect(),
        }
    }

    /// Links to `path` with `changes` and the current parameters that `keep` accepts.
    fn link(&self, path: &str, keep: fn(&str) -> bool, changes: &[(&str, &str)]) -> String {
        let kept = self
            .query
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .filter(|(name, _)| keep(name) && !changes.iter().any(|(changed, _)| changed == name));
        let mut pairs: Vec<(&str, &str)> = kept.collect();
        pairs.extend_from_slice(changes);
        with_query(format!("{}{path}", self.base), &pairs)
    }
}

impl PageContext {
    /// Returns a query parameter, unless it is absent or empty.
    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let found = self.location().query.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// The selected namespace. Without one, lists show all that the user can see.
    pub(crate) fn namespace(&self) -> Option<&str> {
        self.query("namespace").or(self.only_namespace())
    }

    /// The namespace of new work whose spec names none.
    pub(crate) fn submission_namespace(&self) -> &str {
        self.namespace().unwrap_or_else(|| {
            prism_types::implied_namespace(self.caller().namespaces.iter().flatten())
        })
    }

    /// The namespace of a token that is limited to one.
    pub(crate) fn only_namespace(&self) -> Option<&str> {
        match self.caller().namespaces.as_deref() {
            Some([name]) if self.caller().groups.is_none() => Some(name.as_str()),
            _ => None,
        }
    }

    /// Links to a page in the selected namespace.
    pub(crate) fn url(&self, path: &str) -> String {
        self.url_with(path, &[])
    }

    pub(crate) fn url_with(&self, path: &str, query: &[(&str, &str)]) -> String {
        self.location()
            .link(path, |name| name == "namespace", query)
    }

    pub(crate) fn url_in(&self, path: &str, namespace: impl ToString) -> String {
        self.url_with(path, &[("namespace", &namespace.to_string())])
    }

    /// Links to this page with changed parameters; an empty value removes one. The cursor is
    /// dropped, because it is only valid for one filter and order.
    pub(crate) fn here(&self, changes: &[(&str, &str)]) -> String {
        let location = self.location();
        location.link(&location.path, |name| name != "cursor", changes)
    }

    pub(crate) fn asset(&self, path: &str) -> String {
        format!("{}/ui/assets/{path}", self.location().base)
    }

    pub(crate) fn redirect(&self, url: &str) -> PageResult {
        Ok(Redirect::to(url).into_response())
    }
}

/// Percent-encodes text for use as one path segment.
pub(crate) fn segment(text: &str) -> String {
    let encoded: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20").replace('*', "%2A")
}

/// Appends the parameters that have a value.
pub(crate) fn with_query(mut url: String, pairs: &[(&str, &str)]) -> String {
    for (name, value) in pairs.iter().filter(|(_, value)| !value.is_empty()) {
        let separator = if url.contains('?') { '&' } else { '?' };
        url += &format!("{separator}{}={}", segment(name), segment(value));
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_keep_the_base_path_and_namespace_but_not_filters() {
        let cx = PageContext::for_test("/ui/jobs?namespace=lab&state=FAILED");
        assert_eq!(cx.url("/ui/nodes"), "/prism/ui/nodes?namespace=lab");
        assert_eq!(cx.url_in("/", ""), "/prism/");
    }

    #[test]
    fn changing_a_filter_keeps_the_others_and_returns_to_the_first_page() {
        let cx = PageContext::for_test("/ui/jobs?sort=name&search=x&cursor=abc&state=");
        assert_eq!(
            cx.here(&[("search", "a&b c")]),
            "/prism/ui/jobs?sort=name&search=a%26b%20c"
        );
    }
}
