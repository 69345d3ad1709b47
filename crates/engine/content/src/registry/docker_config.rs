//! Reads registry credentials, certificates and mirrors from Docker and Podman configuration.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine;
use serde_json::Value;
use ureq::tls::{Certificate, PemItem};

/// The user name that marks a password as an OAuth refresh token.
pub(super) const TOKEN_USER: &str = "<token>";

fn json(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    serde_json::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default()
}

pub(super) fn mirrors() -> Vec<String> {
    serde_json::from_value(json(Path::new("/etc/docker/daemon.json"))["registry-mirrors"].clone())
        .unwrap_or_default()
}

/// The host as written, then its equivalent with or without `:443`.
pub(super) fn spellings(host: &str) -> impl Iterator<Item = String> {
    let other = match host.strip_suffix(":443") {
        Some(bare) => Some(bare.to_owned()),
        None => (!host.contains(':') && host != super::HUB).then(|| format!("{host}:443")),
    };
    std::iter::once(host.to_owned()).chain(other)
}

pub(super) fn roots(host: &str) -> Vec<Certificate<'static>> {
    roots_in(Path::new("/etc/docker/certs.d"), host)
}

fn roots_in(dir: &Path, host: &str) -> Vec<Certificate<'static>> {
    let dirs: Vec<PathBuf> = spellings(host).map(|name| dir.join(name)).collect();
    let mut roots = Vec::new();
    for (_, path) in dirs
        .iter()
        .map(PathBuf::as_path)
        .flat_map(prism_fs::entries)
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
    let env_path = |variable| {
        std::env::var_os(variable)
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    };
    let docker = env_path("DOCKER_CONFIG").or_else(|| Some(std::env::home_dir()?.join(".docker")));
    let podman = env_path("REGISTRY_AUTH_FILE")
        .or_else(|| Some(env_path("XDG_RUNTIME_DIR")?.join("containers/auth.json")));
    let paths = [docker.map(|dir| dir.join("config.json")), podman];
    let configs: Vec<Value> = paths.iter().flatten().map(|path| json(path)).collect();
    login_in(&configs, host)
}

fn login_in(configs: &[Value], host: &str) -> io::Result<Option<(String, String)>> {
    let mut found = Ok(None);
    for name in spellings(host_of(host)) {
        match exact_login(configs, &name) {
            Ok(None) => {}
            Err(error) => found = Err(error),
            login => return login,
        }
    }
    found
}

fn exact_login(configs: &[Value], host: &str) -> io::Result<Option<(String, String)>> {
    let mut found = Ok(None);
    for config in configs {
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
            .or_else(|| inline_login(entry("auths")?))
        {
            return Ok(Some(login));
        }
    }
    found
}

fn pair(object: &Value, user: &str, password: &str) -> Option<(String, String)> {
    Some((
        object[user].as_str()?.to_owned(),
        object[password].as_str()?.to_owned(),
    ))
}

fn inline_login(entry: &Value) -> Option<(String, String)> {
    if let Some(token) = entry["identitytoken"].as_str() {
        return Some((TOKEN_USER.to_owned(), token.to_owned()));
    }
    let Some(encoded) = entry["auth"].as_str() else {
        return pair(entry, "username", "password");
    };
    let decoded = String::from_utf8(
        base64::engine::general_purpose::STANDARD
            .decode(encoded)
            .ok()?,
    )
    .ok()?;
    decoded
        .split_once(':')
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
    // The helper may exit without reading its input.
    let _ = child
        .stdin
        .take()
        .map(|mut input| input.write_all(server.as_bytes()));
    Ok(pair(
        &serde_json::from_slice(&child.wait_with_output()?.stdout).unwrap_or_default(),
        "Username",
        "Secret",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stored name, the requested name, and whether they are the same registry.
    const CASES: [(&str, &str, bool); 5] = [
        ("a.test:443", "a.test:443", true),
        ("a.test:443", "a.test", true),
        ("a.test", "a.test:443", true),
        ("a.test", "a.test:5443", false),
        ("a.test:5443", "a.test", false),
    ];

    #[test]
    fn a_login_applies_with_and_without_the_default_port() {
        for (stored, requested, expected) in CASES {
            let config = serde_json::json!({"auths": {stored: {"username": "u", "password": "p"}}});
            let login = login_in(&[config], requested).unwrap();
            assert_eq!(login.is_some(), expected, "{stored} {requested}");
        }
    }

    #[test]
    fn a_certificate_applies_with_and_without_the_default_port() {
        let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (stored, requested, expected) in CASES {
            let dir = tempfile::tempdir().unwrap();
            std::fs::create_dir(dir.path().join(stored)).unwrap();
            std::fs::write(dir.path().join(stored).join("ca.crt"), pem).unwrap();
            let roots = roots_in(dir.path(), requested);
            assert_eq!(roots.len(), usize::from(expected), "{stored} {requested}");
        }
    }
}
