//! Builds request paths and queries. Special characters are percent-encoded so that an id or name
//! cannot alter the path.

/// Appends `text` with everything but unreserved characters encoded.
fn encode(out: &mut String, text: &str) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            out.push(char::from(byte));
        } else {
            out.push('%');
            for nibble in [byte >> 4, byte & 15] {
                out.push(char::from(b"0123456789ABCDEF"[usize::from(nibble)]));
            }
        }
    }
}

/// A builder for a request path and query string.
#[derive(Clone, Debug)]
pub struct Target {
    text: String,
    has_query: bool,
}

impl Target {
    /// Starts at a fixed path such as `/api/v1/jobs`.
    pub fn new(path: &str) -> Self {
        Self {
            text: path.to_owned(),
            has_query: false,
        }
    }

    /// Adds one path segment.
    pub fn push(mut self, segment: impl std::fmt::Display) -> Self {
        self.text.push('/');
        let segment = segment.to_string();
        match segment.as_str() {
            // An empty name must not address the collection, and bare dots would be a relative path.
            "" | "." => self.text.push_str("%2E"),
            ".." => self.text.push_str("%2E%2E"),
            name => encode(&mut self.text, name),
        }
        self
    }

    /// Adds a query parameter.
    pub fn query(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        self.text.push(if self.has_query { '&' } else { '?' });
        self.has_query = true;
        encode(&mut self.text, name);
        self.text.push('=');
        encode(&mut self.text, &value.to_string());
        self
    }

    /// Adds a query parameter if there is a value.
    pub(crate) fn maybe(self, name: &str, value: Option<impl std::fmt::Display>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Adds `name=true` if `on` is set.
    pub(crate) fn flag(self, name: &str, on: bool) -> Self {
        if on { self.query(name, "true") } else { self }
    }

    /// Whether the query contains `follow=true`.
    pub(crate) fn follows(&self) -> bool {
        self.text
            .split(['?', '&'])
            .any(|part| part == "follow=true")
    }

    /// Adds a `namespace` parameter if the path names a namespaced resource and the query has none yet.
    pub fn in_namespace(self, namespace: &str) -> Self {
        const NAMESPACED: &[&str] = &[
            "jobs",
            "sweeps",
            "sandboxes",
            "workloads",
            "stacks",
            "agents",
            "explain",
        ];
        let (path, query) = self.text.split_once('?').unwrap_or((&self.text, ""));
        let resource_name = |noun: &&str| {
            let rest = path.strip_prefix("/api/v1/")?.strip_prefix(*noun)?;
            rest.strip_prefix('/')
        };
        let has_namespace = query.split('&').any(|pair| pair.starts_with("namespace="));
        match NAMESPACED.iter().find_map(resource_name) {
            Some(_) if !has_namespace => self.query("namespace", namespace),
            _ => self,
        }
    }

    #[doc(hidden)]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}
