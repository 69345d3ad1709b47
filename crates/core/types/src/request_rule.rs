//! Egress rules that allow only some HTTP requests, such as `GET|HEAD example.com/docs/*`.

use std::fmt;

use percent_encoding::percent_decode_str;

use crate::{Destination, EgressRule};

/// The requests that an [`EgressRule`] allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestPattern {
    /// `false` for plain HTTP.
    pub is_tls: bool,
    /// `*`, or methods separated by `|`.
    methods: String,
    /// A `*` matches any characters, including `/`.
    path: String,
    /// The `NAME=VALUE` that the query must contain.
    parameter: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RequestRuleError {
    #[error("expected HOST, or METHOD[|METHOD] [http://]HOST[:PORT]/PATH[?NAME=VALUE]")]
    Form,
    #[error("expected upper-case methods such as GET|HEAD, or * for any method")]
    Methods,
    #[error("CONNECT and TRACE cannot be allowed; remove that method")]
    UnsafeMethod,
    #[error("it has no path; add /* to allow every path")]
    NoPath,
    #[error("{0}")]
    Host(String),
    #[error("expected one host name or address, with at most one port")]
    NotOneOrigin,
    #[error(
        "no request can match this path; remove dot segments, //, ; and quotes, and any encoded / . or \\"
    )]
    Path,
    #[error("expected one NAME=VALUE without wildcards after the ?")]
    Query,
}

const fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

/// Parses the two words of a request rule.
pub(crate) fn parse(methods: &str, url: &str) -> Result<EgressRule, RequestRuleError> {
    let (is_tls, url) = match url.strip_prefix("http://") {
        Some(rest) => (false, rest),
        None => (true, url.strip_prefix("https://").unwrap_or(url)),
    };
    let (location, parameter) = match url.split_once('?') {
        Some((location, parameter)) => (location, Some(parameter)),
        None => (url, None),
    };
    if url.contains(' ') || location.contains("://") {
        return Err(RequestRuleError::Form);
    }
    check_methods(methods)?;
    let (authority, path) = location.split_at(location.find('/').ok_or(RequestRuleError::NoPath)?);
    let mut rule: EgressRule = authority.parse().map_err(RequestRuleError::Host)?;
    let port = default_port(is_tls);
    let ports = rule.ports.get_or_insert(port..=port);
    if ports.start() != ports.end() || rule.to == Destination::Internet {
        return Err(RequestRuleError::NotOneOrigin);
    }
    // Prism quotes rules in the shell commands that it suggests.
    let is_writable = |text: &str| is_printable(text) && !text.contains(['\'', '"', '#']);
    if !is_writable(path) || !is_unambiguous(path) {
        return Err(RequestRuleError::Path);
    }
    if parameter.is_some_and(|it| {
        !is_writable(it) || !it.contains('=') || it.starts_with('=') || it.contains(['*', '&', ';'])
    }) {
        return Err(RequestRuleError::Query);
    }
    rule.request = Some(Box::new(RequestPattern {
        is_tls,
        methods: methods.to_owned(),
        path: path.to_owned(),
        parameter: parameter.map(str::to_owned),
    }));
    Ok(rule)
}

fn check_methods(methods: &str) -> Result<(), RequestRuleError> {
    let is_method =
        |it: &str| !it.is_empty() && it.bytes().all(|b| b.is_ascii_uppercase() || b == b'-');
    if methods != "*" && !methods.split('|').all(is_method) {
        return Err(RequestRuleError::Methods);
    }
    match methods
        .split('|')
        .any(|it| matches!(it, "CONNECT" | "TRACE"))
    {
        true => Err(RequestRuleError::UnsafeMethod),
        false => Ok(()),
    }
}

impl RequestPattern {
    /// Whether the pattern allows this method.
    pub fn has_method(&self, method: &str) -> bool {
        self.methods == "*" || self.methods.split('|').any(|it| it == method)
    }

    /// Whether a request matches, given its undecoded path and query. A request that servers may
    /// read in different ways never matches.
    pub fn matches(&self, method: &str, path: &str, query: &str) -> bool {
        // Web frameworks let `_method` override the method.
        let keeps_method = parameters(query, "_method").all(|it| {
            it.split_once('=')
                .is_some_and(|(_, method)| self.has_method(method))
        });
        let has_parameter = |wanted: &str| parameters(query, &parameter_name(wanted)).eq([wanted]);
        self.has_method(method)
            && keeps_method
            && matches_wildcards(&self.path, path)
            && is_unambiguous(path)
            && !query.contains(';')
            && self.parameter.as_deref().is_none_or(has_parameter)
    }

    /// Writes the whole rule, given its host and port.
    pub(crate) fn write(&self, f: &mut fmt::Formatter<'_>, host: &str, port: u16) -> fmt::Result {
        let scheme = if self.is_tls { "" } else { "http://" };
        // An address is written without its prefix length, which would be read as the path.
        match host.split_once('/').map_or(host, |(address, _)| address) {
            host if host.contains(':') => write!(f, "{} {scheme}[{host}]", self.methods)?,
            host => write!(f, "{} {scheme}{host}", self.methods)?,
        }
        if port != default_port(self.is_tls) {
            write!(f, ":{port}")?;
        }
        match &self.parameter {
            Some(parameter) => write!(f, "{}?{parameter}", self.path),
            None => f.write_str(&self.path),
        }
    }
}

/// The parameters that some server would read as `name`.
fn parameters<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query
        .split('&')
        .filter(move |it| parameter_name(it) == name)
}

/// Normalises a name as lenient servers do. They ignore case, outer spaces and an array index, and
/// PHP reads `.` as `_`.
fn parameter_name(parameter: &str) -> String {
    let name = parameter
        .split_once('=')
        .map_or(parameter, |(name, _)| name);
    let name = percent_decode_str(name).decode_utf8_lossy();
    name.trim_start_matches([' ', '+', '['])
        .split(['[', ']', '\0'])
        .next()
        .unwrap_or_default()
        .trim_end_matches([' ', '+'])
        .replace(['.', ' ', '+'], "_")
        .to_lowercase()
}

fn is_printable(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_graphic())
}

/// Whether a path keeps its segments however a server decodes and normalises it.
fn is_unambiguous(path: &str) -> bool {
    let is_plain_segment = |raw: &str| {
        let Ok(decoded) = percent_decode_str(raw).decode_utf8() else {
            return false;
        };
        // A remaining `%` is a malformed escape, or one that a second decoding would resolve.
        !decoded.contains(['/', '\\', ';', '%', '?', '#'])
            && !decoded.contains(char::is_control)
            && decoded.matches('.').count() == raw.matches('.').count()
            // Windows drops trailing dots and spaces, which leaves a dot segment or an empty one.
            && (raw.is_empty() || !decoded.trim_matches(['.', ' ']).is_empty())
    };
    is_printable(path) && !path.contains("//") && path.split('/').all(is_plain_segment)
}

fn matches_wildcards(pattern: &str, text: &str) -> bool {
    let Some((before, last)) = pattern.rsplit_once('*') else {
        return pattern == text;
    };
    let mut parts = before.split('*');
    let between = text
        .strip_prefix(parts.next().unwrap_or_default())
        .and_then(|rest| rest.strip_suffix(last));
    between
        .and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(rule: &str, request: &str) -> bool {
        let rule: EgressRule = rule.parse().unwrap();
        let (method, target) = request.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        rule.request.unwrap().matches(method, path, query)
    }

    #[test]
    fn a_request_rule_has_one_printed_form() {
        for (text, printed) in [
            ("GET|HEAD A.b:443/X/*", "GET|HEAD a.b/X/*"),
            ("* https://*.a.b:80/?c=d", "* *.a.b:80/?c=d"),
            ("PUT http://a.b:80/c", "PUT http://a.b/c"),
            ("GET http://[fd00::1]:81/", "GET http://[fd00::1]:81/"),
            ("GET [fd00::1]/8", "GET [fd00::1]/8"),
            ("GET host.prism.internal/a", "GET 127.0.0.1/a"),
        ] {
            let rule: EgressRule = text.parse().unwrap();
            assert_eq!(rule.to_string(), printed);
            assert_eq!(printed.parse(), Ok(rule));
        }
    }

    #[test]
    fn a_rule_that_cannot_work_is_refused() {
        use RequestRuleError::*;
        for (methods, url, expected) in [
            ("GET", "POST a.b/c", Form),
            ("GET", "ftp://a.b/c", Form),
            ("get", "a.b/c", Methods),
            ("GET|*", "a.b/c", Methods),
            ("GET|", "a.b/c", Methods),
            ("GET|TRACE", "a.b/c", UnsafeMethod),
            ("GET", "a.b", NoPath),
            ("GET", "internet/*", NotOneOrigin),
            ("GET", "a.b:1-2/c", NotOneOrigin),
            ("GET", "a.b/c/../d", Path),
            ("GET", "a.b/c%2Fd", Path),
            ("GET", "a.b/c?d", Query),
            ("GET", "a.b/c?d=*", Query),
            ("GET", "a.b/c?d=e&f=g", Query),
        ] {
            assert_eq!(parse(methods, url), Err(expected), "{methods} {url}");
        }
    }

    #[test]
    fn methods_and_paths_must_both_match() {
        for (rule, request, expected) in [
            ("GET|HEAD a.b/c", "HEAD /c?d=1&d=2", true),
            ("GET a.b/c", "get /c", false),
            ("GET a.b/c", "GET /c/", false),
            ("* a.b/c/*", "PUT /c/d/e%20f.txt", true),
            ("* a.b/c/*", "PUT /cd", false),
            ("GET a.b/*/x/*.git", "GET /a/b/x/c.git", true),
            ("GET a.b/*/x/*.git", "GET /a/x.git", false),
            ("GET a.b/c*c", "GET /c", false),
        ] {
            assert_eq!(allows(rule, request), expected, "{rule}: {request}");
        }
    }

    #[test]
    fn an_ambiguous_path_never_matches() {
        let all = r"../b . ..%20/b %2e%2E/b b%2Fc b%5cc b\c /b b;c b%3Bc %252e %u002e %c0%ae b%00 b%3F é b?c;d";
        for rest in all.split(' ') {
            assert!(!allows("GET a.b/a/*", &format!("GET /a/{rest}")), "{rest}");
        }
    }

    #[test]
    fn a_required_parameter_must_appear_exactly_once() {
        let has = |query: &str| allows("GET a.b/c?to=read", &format!("GET /c?{query}"));
        assert!(has("to=read") && has("a=b&to=read"));
        assert!(!has("") && !has("to=write") && !has("to=reads"));
        for other in ["to", "TO", "%74o", "to[]", "+to"] {
            assert!(!has(&format!("to=read&{other}=write")), "{other}");
        }
    }

    #[test]
    fn a_method_parameter_cannot_widen_a_rule() {
        assert!(!allows("POST a.b/c", "POST /c?_method=DELETE"));
        assert!(allows("POST|DELETE a.b/c", "POST /c?_method=DELETE"));
    }
}
