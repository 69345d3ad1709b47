//! Builds request paths and queries. Special characters are percent-encoded so that an id or name
//! cannot alter the path.

/// Appends `text` with everything but unreserved characters encoded.
fn encode(out: &mut String, text: &str) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            out.push(char::from(byte));
        } else {
            out.push('%');
            for half in [byte >> 4, byte & 15] {
                out.push(char::from(b"0123456789ABCDEF"[usize::from(half)]));
            }
        }
    }
}

/// A path with its query, built piece by piece.
#[derive(Clone, Debug)]
pub struct Target {
    text: String,
    queried: bool,
}

impl Target {
    /// Starts at a fixed path such as `/api/v1/jobs`.
    pub fn new(path: &str) -> Self {
        Self {
            text: path.to_owned(),
            queried: false,
        }
    }

    /// Adds one path segment.
    pub fn push(mut self, segment: impl std::fmt::Display) -> Self {
        self.text.push('/');
        let segment = segment.to_string();
        // A segment of dots would be resolved away on the way.
        if segment.is_empty() || segment.bytes().all(|b| b == b'.') {
            self.text.push_str("%2E");
        }
        encode(&mut self.text, &segment);
        self
    }

    /// Adds a query parameter.
    pub fn query(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        self.text.push(if self.queried { '&' } else { '?' });
        self.queried = true;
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

    /// Adds a parameter `true` if set.
    pub(crate) fn flag(self, name: &str, on: bool) -> Self {
        if on { self.query(name, "true") } else { self }
    }

    /// Whether it asks for what is yet to come.
    pub(crate) fn follows(&self) -> bool {
        self.text
            .split(['?', '&'])
            .any(|part| part == "follow=true")
    }

    /// Says in which namespace the name in the path is looked up, where there is one and nothing is said yet.
    pub fn within(self, namespace: &str) -> Self {
        const NAMED: &[&str] = &[
            "jobs",
            "sweeps",
            "sandboxes",
            "workloads",
            "stacks",
            "agents",
            "explain",
        ];
        let (path, query) = self.text.split_once('?').unwrap_or((&self.text, ""));
        let names = |noun: &&str| {
            let rest = path.strip_prefix("/api/v1/")?.strip_prefix(*noun)?;
            rest.strip_prefix('/')
        };
        let said = query.split('&').any(|pair| pair.starts_with("namespace="));
        match NAMED.iter().find_map(names) {
            Some(_) if !said => self.query("namespace", namespace),
            _ => self,
        }
    }

    #[doc(hidden)]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}
