//! Parses and checks individual settings.

use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_daemon::{ExpectConfig, JoinConfig, TlsFiles};
use prism_types::{Labels, Rights, nearest};

use super::Mode;

pub(super) fn join_config(
    servers: Vec<String>,
    token_file: Option<&Path>,
    mode: Mode,
) -> Result<JoinConfig, String> {
    let token_file = token_file.filter(|_| matches!(mode, Mode::Worker | Mode::Join));
    Ok(JoinConfig {
        servers,
        token: token_file.map_or(Ok(None), token)?,
    })
}

pub(super) fn expect_config(
    servers: Option<u16>,
    token_file: Option<&Path>,
    mode: Mode,
) -> Result<Option<ExpectConfig>, String> {
    let Some(servers) = servers.filter(|_| mode == Mode::Expect) else {
        return Ok(None);
    };
    Ok(Some(ExpectConfig {
        servers,
        token: token_file.map_or(Ok(None), token)?,
    }))
}

pub(super) fn public_url(given: Option<String>) -> Result<Option<prism_server::PublicUrl>, String> {
    let given = given.filter(|text| !text.trim().is_empty());
    given
        .map(|text| text.parse().map_err(|why| format!("--public-url: {why}")))
        .transpose()
}

pub(super) fn node_rights(names: &[String]) -> Result<Rights, String> {
    let parse = |name: &String| {
        let right = Rights::NODE.iter().find(|right| right.as_str() == name);
        right.ok_or_else(|| format!("--allow: expected any of {}, found {name:?}", Rights::NODE))
    };
    names
        .iter()
        .filter(|name| !name.is_empty())
        .map(parse)
        .collect()
}

pub(super) fn origins(given: &[String]) -> Result<Vec<prism_daemon::CorsOrigin>, String> {
    let non_empty = given.iter().filter(|text| !text.trim().is_empty());
    non_empty
        .map(|text| text.parse().map_err(|why| format!("--cors-origins: {why}")))
        .collect()
}

pub(super) fn log_level(given: Option<String>, in_file: Option<String>) -> Result<String, String> {
    let debug = prism_cli::debug_requested().then(|| "debug".to_owned());
    let level = given
        .or(debug)
        .or(in_file)
        .unwrap_or_else(|| "info".to_owned());
    let levels = ["error", "warn", "info", "debug", "trace"];
    one_of("--log-level", &level, &levels)
}

pub(super) fn log_json(given: Option<String>) -> Result<bool, String> {
    let format = given.unwrap_or_else(|| "text".to_owned());
    Ok(one_of("--log-format", &format, &["text", "json"])? == "json")
}

/// Validates the fraction of memory in use above which no new work starts.
pub(super) fn threshold(given: Option<f64>) -> Result<f64, String> {
    let threshold = given.unwrap_or(0.8);
    if (0.0..=1.0).contains(&threshold) {
        return Ok(threshold);
    }
    Err(format!(
        "--pressure-threshold: {threshold} is not between 0 and 1"
    ))
}

/// Merges command-line labels into those from the file, overriding them.
pub(super) fn labels(mut all: Labels, given: Option<&str>) -> Result<Labels, String> {
    let pairs = given.unwrap_or_default().split(',');
    for pair in pairs.filter(|p| !p.is_empty()) {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("--labels: {pair:?} is not key=value"))?;
        all.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    Ok(all)
}

pub(super) fn time_or_never(flag: &str, given: &str) -> Result<Option<Duration>, String> {
    match given {
        "never" => Ok(None),
        text => match prism_types::parse_duration(text) {
            Ok(time) if time.0 >= 1_000 => Ok(Some(Duration::from_millis(time.0))),
            Ok(_) => Err(format!("{flag}: expected at least 1s, or `never`")),
            Err(why) => Err(format!("{flag}: {why}, or `never`")),
        },
    }
}

/// Reads a token file. Returns `None` if it is missing, as it may be deleted once the node has joined.
pub(super) fn token<T: std::str::FromStr<Err = String>>(path: &Path) -> Result<Option<T>, String> {
    match std::fs::read_to_string(path) {
        Ok(text) => match text.parse() {
            Ok(token) => Ok(Some(token)),
            Err(why) => Err(format!("--token-file: {}: {why}", path.display())),
        },
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(format!("--token-file: cannot read {}: {e}", path.display())),
    }
}

pub(crate) fn one_of(flag: &str, given: &str, known: &[&str]) -> Result<String, String> {
    if known.contains(&given) {
        return Ok(given.to_owned());
    }
    let hint = nearest(given, known.iter().copied())
        .map_or_else(String::new, |n| format!("; did you mean {n:?}"));
    Err(format!(
        "{flag}: {given:?} is not one of {}{hint}",
        known.join(", ")
    ))
}

/// Validates the combination of TLS files for the API.
pub(super) fn tls_files(
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    authorities: Option<PathBuf>,
) -> Result<Option<TlsFiles>, String> {
    match (certificate, key, authorities) {
        (Some(certificate), Some(key), authorities) => Ok(Some(TlsFiles {
            certificate,
            key,
            authorities,
        })),
        (None, None, None) => Ok(None),
        _ => Err(
            "--tls-cert and --tls-key must be set together, and --tls-ca requires both".to_owned(),
        ),
    }
}
