//! Chooses the web process's port, and points `publish`, `routes` and `health` at it.

use prism_spec::{AppRelease, AppSettings, SpecError};
use serde_json::{Value, json};

use crate::{RouteAddress, entries, invalid, sets_variable};

const DEFAULT_PORT: u16 = 8000;

fn port_number(value: &Value) -> Option<u16> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok())?;
    u16::try_from(number).ok().filter(|port| *port > 0)
}

/// Whether the settings ask for a web process, even if the source has none.
pub(crate) fn is_requested(settings: &AppSettings) -> bool {
    let is_stated = |field: &&str| !entries(settings.get(field)).is_empty();
    settings.get("port") != "none" && ["port", "publish", "routes"].iter().any(is_stated)
}

/// The port that the web process listens on. `None` with `port: none`.
pub(crate) fn port(settings: &AppSettings, release: &AppRelease) -> Result<Option<u16>, SpecError> {
    let (field, variable) = (settings.get("port"), &settings.get("env")["PORT"]);
    if field == "none" {
        let mut fields = ["publish", "routes"].into_iter();
        return match fields.find(|it| !entries(settings.get(it)).is_empty()) {
            Some(other) => Err(invalid(
                other,
                format!("the app has no port; remove this with --reset {other}"),
            )),
            None => Ok(None),
        };
    }
    let read = |name: &str, value: &Value| match value {
        Value::Null => Ok(None),
        _ => port_number(value)
            .map(Some)
            .ok_or_else(|| invalid(name, format!("{value} is not a port"))),
    };
    let stated = match (read("port", field)?, read("env.PORT", variable)?) {
        (Some(one), Some(other)) if one != other => {
            return Err(invalid(
                "env.PORT",
                format!("`port` is {one}, not {other}; remove one of them"),
            ));
        }
        (one, other) => one.or(other),
    };
    Ok(Some(
        stated
            .or_else(|| only_inside_port(settings))
            .or(release.port)
            .unwrap_or(DEFAULT_PORT),
    ))
}

/// The app's port, if only its published ports and routes state it.
pub(crate) fn inferred_port(settings: &AppSettings) -> Option<u16> {
    let is_unstated = settings.get("port").is_null() && settings.get("env")["PORT"].is_null();
    only_inside_port(settings).filter(|_| is_unstated)
}

/// The port that every entry of `publish` and `routes` names, if there is one.
fn only_inside_port(settings: &AppSettings) -> Option<u16> {
    let published =
        entries(settings.get("publish"))
            .into_iter()
            .map(|entry| match entry.as_str() {
                Some(text) => port_number(&text.rsplit(':').next()?.into()),
                None => port_number(&entry),
            });
    let routed = entries(settings.get("routes"))
        .into_iter()
        .map(|it| port_number(&it["port"]));
    published
        .chain(routed)
        .reduce(|one, other| one.filter(|_| one == other))?
}

/// The fields of the web process that depend on its port.
pub(crate) fn fields(settings: &AppSettings, port: u16, is_private: bool) -> AppSettings {
    let (mut publish, routes) = (
        entries(settings.get("publish")),
        entries(settings.get("routes")),
    );
    if settings.get("publish").is_null() && routes.is_empty() {
        let address = if is_private { "127.0.0.1" } else { "0.0.0.0" };
        publish.push(format!("{address}:0:{port}").into());
    }
    let mut env = json!({"PORT": port.to_string()});
    if publish.is_empty() && !routes.is_empty() {
        let secrets = entries(settings.get("secrets"));
        for (name, value) in prism_detect::ROUTE_VARIABLES {
            let is_secret = secrets.iter().any(|it| sets_variable(it, name));
            if settings.get("env")[name].is_null() && !is_secret {
                env[name] = json!(value);
            }
        }
    }
    let published = publish.into_iter().map(|entry| {
        let outside = entry
            .as_str()
            .and_then(|it| it.strip_suffix(AppSettings::PORT_PLACEHOLDER));
        outside.map_or(entry.clone(), |outside| format!("{outside}{port}").into())
    });
    let list = |items: Vec<Value>| (!items.is_empty()).then_some(items);
    AppSettings::of(json!({
        "env": env,
        "publish": list(published.collect()),
        "routes": list(routes.into_iter().map(|it| route(it, port)).collect()),
        "health": health(settings.get("health"), port),
    }))
}

/// Expands `HOST[/PATH]`, where `https://` asks for a certificate.
fn route(mut entry: Value, port: u16) -> Value {
    if let Some(url) = entry.as_str() {
        entry = RouteAddress::parse(url).to_entry();
    }
    if let Some(fields) = entry.as_object_mut() {
        fields.entry("port").or_insert(port.into());
    }
    entry
}

/// Expands a path into an HTTP check that is quick to pass and allows a slow start.
fn health(stated: &Value, port: u16) -> Value {
    let mut check = match stated.as_str().filter(|it| it.starts_with('/')) {
        Some(path) => json!({"http": path, "start_interval": "250ms", "start_period": "30s"}),
        None => stated.clone(),
    };
    let needs_port = !check["http"].is_null() || check["tcp"] == true;
    if let Some(fields) = check.as_object_mut().filter(|_| needs_port) {
        fields.entry("port").or_insert(port.into());
    }
    check
}
