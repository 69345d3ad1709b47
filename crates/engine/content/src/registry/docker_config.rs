//! Reads registry credentials, certificates and mirrors from Docker and Podman configuration.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine;
use serde_json::Value;
use ureq::tls::{Certificate, PemItem};

/// The user whose password is a token for OAuth's refresh grant.
pub(super) const TOKEN_USER: &str = "<token>";

fn json(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default()
}

pub(super) fn mirrors() -> Vec<String> {
    serde_json::from_value(json(Path::new("/etc/docker/daemon.json"))["registry-mirrors"].clone())
        .unwrap_or_default()
}

pub(super) fn roots(host: &str) -> Vec<Certificate<'static>> {
    let mut roots = Vec::new();
    for (_, path) in crate::entries(&Path::new("/etc/docker/certs.d").join(host))
        .filter(|(name, _)| name.ends_with(".crt"))
    {
        for item in
            ureq::tls::parse_pem(&std::fs::read(path).unwrap_or_default()).map_while(Result::ok)
        {
            if let PemItem::Certificate(root) = item {
                roots.push(root);
            }
        }
    }
    roots
}

/// The host of a key such as `https://index.docker.io/v1/`.
fn host_of(key: &str) -> &str {
    match key
        .rsplit("://")
        .next()
        .and_then(|rest| rest.split('/').next())
        .unwrap_or(key)
    {
        "index.docker.io" | "registry-1.docker.io" => super::HUB,
        host => host,
    }
}

/// User and password for a registry.
pub(super) fn login(host: &str) -> io::Result<Option<(String, String)>> {
    let named = |variable| {
        std::env::var_os(variable)
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    };
    let docker = named("DOCKER_CONFIG").or_else(|| Some(std::env::home_dir()?.join(".docker")));
    let podman = named("REGISTRY_AUTH_FILE")
        .or_else(|| Some(named("XDG_RUNTIME_DIR")?.join("containers/auth.json")));
    let (host, mut found) = (host_of(host), Ok(None));
    for config in [docker.map(|dir| dir.join("config.json")), podman]
        .iter()
        .flatten()
        .map(|path| json(path))
    {
        let entry = |table: &str| {
            Some(
                config[table]
                    .as_object()?
                    .iter()
                    .find(|(key, _)| host_of(key) == host)?
                    .1,
            )
        };
        if let Some(helper) = entry("credHelpers")
            .unwrap_or(&config["credsStore"])
            .as_str()
            .filter(|name| !name.is_empty())
        {
            found = from_helper(helper, host)
                .map_err(|e| io::Error::other(format!("docker-credential-{helper}: {e}")));
        }
        if let Some(login) = found
            .as_ref()
            .ok()
            .cloned()
            .flatten()
            .or_else(|| written(entry("auths")?))
        {
            return Ok(Some(login));
        }
    }
    found
}

fn pair(of: &Value, user: &str, password: &str) -> Option<(String, String)> {
    Some((
        of[user].as_str()?.to_owned(),
        of[password].as_str()?.to_owned(),
    ))
}

fn written(entry: &Value) -> Option<(String, String)> {
    if let Some(token) = entry["identitytoken"].as_str() {
        return Some((TOKEN_USER.to_owned(), token.to_owned()));
    }
    let Some(coded) = entry["auth"].as_str() else {
        return pair(entry, "username", "password");
    };
    let both = String::from_utf8(
        base64::engine::general_purpose::STANDARD
            .decode(coded)
            .ok()?,
    )
    .ok()?;
    both.split_once(':')
        .map(|(user, password)| (user.to_owned(), password.to_owned()))
}

fn from_helper(helper: &str, host: &str) -> io::Result<Option<(String, String)>> {
    let mut child = Command::new(format!("docker-credential-{helper}"))
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let server = if host == super::HUB {
        "https://index.docker.io/v1/"
    } else {
        host
    };
    let _it_may_not_read = child
        .stdin
        .take()
        .map(|mut input| input.write_all(server.as_bytes()));
    Ok(pair(
        &serde_json::from_slice(&child.wait_with_output()?.stdout).unwrap_or_default(),
        "Username",
        "Secret",
    ))
}
