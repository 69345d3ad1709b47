//! Adds and removes single routes and secrets in an app's settings.

use std::fmt;

use prism_spec::RouteLogin;
use serde_json::{Value, json};

use crate::exposure::inferred_port;
use crate::patch::is_secret;
use crate::{SettingsPatch, entries, sets_variable};

/// The short form of a route: `[https://]HOST[/PATH]`. Displays as `RouteSpec::address` does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteAddress {
    /// In lower case.
    pub host: String,
    /// Starts with a slash. Only `/` also ends with one.
    pub path: String,
    /// Whether the route asks for a certificate.
    pub is_https: bool,
}

impl RouteAddress {
    /// Splits the text. The decoder of workloads checks the parts.
    pub fn parse(url: &str) -> Self {
        let rest = url
            .trim_start_matches("https://")
            .trim_start_matches("http://");
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        Self {
            host: host.to_ascii_lowercase(),
            path: format!("/{}", path.trim_end_matches('/')),
            is_https: url.starts_with("https://"),
        }
    }

    /// The table form of the route, without a port.
    pub(crate) fn to_entry(&self) -> Value {
        let tls = if self.is_https { "auto" } else { "off" };
        json!({"host": self.host, "path": self.path, "tls": tls})
    }

    fn of_entry(entry: &Value) -> Self {
        let text = |field: &str| entry[field].as_str().unwrap_or_default();
        match entry.as_str() {
            Some(url) => Self::parse(url),
            None => Self::parse(&format!("{}{}", text("host"), text("path"))),
        }
    }
}

impl fmt::Display for RouteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.path.trim_end_matches('/'))
    }
}

impl SettingsPatch<'_> {
    /// Adds a route beside the others, in place of one with the same address.
    pub fn add_route(&mut self, url: &str, port: Option<u16>, login: Option<RouteLogin>) {
        let address = RouteAddress::parse(url);
        let port = port.or_else(|| inferred_port(self.current));
        let mut entry = match (port, login) {
            (None, None) => url.into(),
            _ => address.to_entry(),
        };
        for (field, value) in [("port", json!(port)), ("login", json!(login))] {
            if !value.is_null() {
                entry[field] = value;
            }
        }
        self.remove_route(&address.to_string());
        self.edit_list("routes", |all| all.push(entry));
    }

    /// Removes the route with this `HOST[/PATH]`.
    pub fn remove_route(&mut self, address: &str) {
        let is_kept = |entry: &Value| RouteAddress::of_entry(entry).to_string() != address;
        self.edit_list("routes", |all| all.retain(is_kept));
    }

    /// States the app's port, if it followed from routes that no longer determine it.
    pub fn keep_port(&mut self) {
        let result = self.result();
        let is_stated = !result.get("port").is_null() || !result.get("env")["PORT"].is_null();
        if let Some(port) = inferred_port(self.current)
            && !is_stated
            && inferred_port(&result) != Some(port)
        {
            self.set(&["port"], port);
        }
    }

    /// Keeps an app that has lost its last route from getting its automatic port instead.
    pub fn keep_closed(&mut self) {
        let (before, result) = (entries(self.current.get("routes")), self.result());
        let has_lost_routes = !before.is_empty() && entries(result.get("routes")).is_empty();
        if has_lost_routes && result.get("publish").is_null() {
            self.set(&["publish"], json!([]));
        }
    }

    /// Sets a variable from a secret, in place of its value or earlier secret.
    pub fn attach_secret(&mut self, secret: &str, variable: &str) {
        self.set(&["env", variable], Value::Null);
        self.edit_list("secrets", |all| {
            let is_attached = |it: &Value| is_secret(it, secret) && sets_variable(it, variable);
            if !all.iter().any(is_attached) {
                all.retain(|it| !sets_variable(it, variable));
                let short = Some(Value::from(secret)).filter(|it| sets_variable(it, variable));
                all.push(short.unwrap_or_else(|| json!({"name": secret, "env": variable})));
            }
        });
    }

    /// Removes every use of a secret.
    pub fn detach_secret(&mut self, secret: &str) {
        self.edit_list("secrets", |all| all.retain(|it| !is_secret(it, secret)));
    }
}
