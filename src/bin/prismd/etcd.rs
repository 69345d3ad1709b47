//! Settings that select and configure the state store: built-in Raft or an external etcd.

use std::path::PathBuf;

use clap::Args;
use prism_daemon::{EtcdConfig, EtcdLogin, EtcdTls};
use serde::Deserialize;

use crate::help;
use crate::settings::{Mode, one_of};

/// Environment variable with the password. There is no flag, because other users can read command lines.
const PASSWORD_VAR: &str = "PRISM_ETCD_PASSWORD";
/// Default prefix of all etcd keys.
const DEFAULT_PREFIX: &str = "/prism/";
/// Maximum prefix length, limited because etcd stores the prefix with every key.
const PREFIX_MAX: usize = 128;

/// Store flags and their environment variables.
#[derive(Debug, Default, Args)]
pub(crate) struct StoreArgs {
    /// Where to store the cluster state: `raft` (on the servers) or `etcd` (an existing etcd cluster) [default: raft]
    #[arg(long, global = true, env = "PRISM_STORE")]
    #[arg(help_heading = help::STORE)]
    store: Option<String>,
    /// Comma-separated etcd client URLs: http://HOST:PORT or https://HOST:PORT
    #[arg(long, global = true, env = "PRISM_ETCD_ENDPOINTS", value_name = "URLS")]
    #[arg(help_heading = help::STORE)]
    etcd_endpoints: Option<String>,
    /// Prefix for this cluster's etcd keys; must begin and end with a slash [default: /prism/]
    #[arg(long, global = true, env = "PRISM_ETCD_PREFIX", value_name = "PREFIX")]
    #[arg(help_heading = help::STORE)]
    etcd_prefix: Option<String>,
    /// CA certificates (PEM) used to verify etcd; required for https
    #[arg(long, global = true, env = "PRISM_ETCD_CA", value_name = "FILE")]
    #[arg(help_heading = help::STORE)]
    etcd_ca: Option<PathBuf>,
    /// Client certificate (PEM), if etcd requires one
    #[arg(long, global = true, env = "PRISM_ETCD_CERT", value_name = "FILE")]
    #[arg(help_heading = help::STORE)]
    etcd_cert: Option<PathBuf>,
    /// Private key (PEM) for --etcd-cert
    #[arg(long, global = true, env = "PRISM_ETCD_KEY", value_name = "FILE")]
    #[arg(help_heading = help::STORE)]
    etcd_key: Option<PathBuf>,
    /// etcd user with read and write access to the prefix
    #[arg(long, global = true, env = "PRISM_ETCD_USER", value_name = "NAME")]
    #[arg(help_heading = help::STORE)]
    etcd_user: Option<String>,
    /// File containing the password for --etcd-user; alternatively, set PRISM_ETCD_PASSWORD
    #[arg(
        long,
        global = true,
        env = "PRISM_ETCD_PASSWORD_FILE",
        value_name = "FILE"
    )]
    #[arg(help_heading = help::STORE)]
    etcd_password_file: Option<PathBuf>,
    /// Do not compact etcd. By default, Prism compacts revisions older than 5 minutes, which affects every application that uses the same etcd
    #[arg(long, global = true, env = "PRISM_ETCD_KEEP_HISTORY")]
    #[arg(help_heading = help::STORE)]
    etcd_keep_history: bool,
}

/// The store settings in the configuration file.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoreFile {
    store: Option<String>,
    etcd_endpoints: Option<Endpoints>,
    etcd_prefix: Option<String>,
    etcd_ca: Option<PathBuf>,
    etcd_cert: Option<PathBuf>,
    etcd_key: Option<PathBuf>,
    etcd_user: Option<String>,
    etcd_password_file: Option<PathBuf>,
    etcd_keep_history: bool,
}

/// A comma-separated string, as in the environment, or a list.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Endpoints {
    Text(String),
    List(Vec<String>),
}

/// The configuration file keys that this module reads.
pub(crate) const FILE_KEYS: [&str; 9] = [
    "store",
    "etcd_endpoints",
    "etcd_prefix",
    "etcd_ca",
    "etcd_cert",
    "etcd_key",
    "etcd_user",
    "etcd_password_file",
    "etcd_keep_history",
];

/// Resolves the etcd configuration. Returns `None` for the built-in Raft store.
pub(crate) fn read(
    args: StoreArgs,
    file: StoreFile,
    mode: Mode,
) -> Result<Option<EtcdConfig>, String> {
    let store = args.store.or(file.store);
    let password = std::env::var(PASSWORD_VAR).ok().filter(|p| !p.is_empty());
    let endpoints = args.etcd_endpoints.or(file.etcd_endpoints.map(|e| match e {
        Endpoints::Text(text) => text,
        Endpoints::List(list) => list.join(","),
    }));
    let prefix = args.etcd_prefix.or(file.etcd_prefix);
    let ca = args.etcd_ca.or(file.etcd_ca);
    let cert = args.etcd_cert.or(file.etcd_cert);
    let key = args.etcd_key.or(file.etcd_key);
    let user = args.etcd_user.or(file.etcd_user);
    let password_file = args.etcd_password_file.or(file.etcd_password_file);
    let keep_history = args.etcd_keep_history || file.etcd_keep_history;
    let given = [
        ("--etcd-endpoints", endpoints.is_some()),
        ("--etcd-prefix", prefix.is_some()),
        ("--etcd-ca", ca.is_some()),
        ("--etcd-cert", cert.is_some()),
        ("--etcd-key", key.is_some()),
        ("--etcd-user", user.is_some()),
        ("--etcd-password-file", password_file.is_some()),
        (PASSWORD_VAR, password.is_some()),
        ("--etcd-keep-history", keep_history),
    ];
    let kind = store.as_deref().unwrap_or("raft");
    if one_of("--store", kind, &["raft", "etcd"])? == "raft" {
        return match given.iter().find(|(_, given)| *given) {
            Some((name, _)) => Err(format!(
                "{name} requires --store=etcd; by default, the servers store the cluster state themselves"
            )),
            None => Ok(None),
        };
    }
    match mode {
        Mode::Worker => {
            return Err("--store is for servers: workers do not store cluster state".to_owned());
        }
        Mode::Dev => {
            return Err("--store=etcd cannot be used with `dev`; use --bootstrap for the first server or --join for an additional one".to_owned());
        }
        Mode::Expect => {
            return Err("--bootstrap-expect cannot be used with --store=etcd; start one server with --bootstrap and the others with --join".to_owned());
        }
        Mode::Bootstrap | Mode::Join => {}
    }
    let urls = urls(endpoints.as_deref())?;
    let secure = urls.iter().any(|url| url.starts_with("https://"));
    let mut etcd = EtcdConfig::new(urls);
    etcd.prefix = self::prefix(prefix)?;
    etcd.tls = tls(secure, ca, (cert, key))?;
    if keep_history {
        etcd.compact_every = None;
    }
    etcd.login = login(user, password_file, password)?;
    Ok(Some(etcd))
}

/// Parses the client URLs, which must all have the same scheme.
fn urls(given: Option<&str>) -> Result<Vec<String>, String> {
    let all: Vec<String> = given
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|url| !url.is_empty())
        .map(str::to_owned)
        .collect();
    if all.is_empty() {
        return Err(
            "--store=etcd needs --etcd-endpoints, such as --etcd-endpoints=http://127.0.0.1:2379"
                .to_owned(),
        );
    }
    if all.iter().any(|url| url.contains('@')) {
        return Err(
            "--etcd-endpoints: URLs must not contain credentials; use --etcd-user and --etcd-password-file"
                .to_owned(),
        );
    }
    if let Some(bad) = all.iter().find(|url| !is_url(url)) {
        return Err(format!(
            "--etcd-endpoints: {bad:?} is not http://HOST:PORT or https://HOST:PORT, such as http://127.0.0.1:2379"
        ));
    }
    let secure = all.iter().filter(|url| url.starts_with("https://")).count();
    if secure != 0 && secure != all.len() {
        return Err(
            "--etcd-endpoints: some are https and some are http; use the same scheme for all endpoints"
                .to_owned(),
        );
    }
    Ok(all)
}

fn is_url(url: &str) -> bool {
    let rest = url
        .strip_prefix("https://")
        .or_else(|| url.strip_prefix("http://"));
    let Some(rest) = rest.map(|rest| rest.strip_suffix('/').unwrap_or(rest)) else {
        return false;
    };
    let (host, port) = match rest.rsplit_once(':') {
        // A colon inside brackets is part of an IPv6 address.
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (rest, None),
    };
    let bracketed = host.starts_with('[') && host.ends_with(']');
    let plain =
        |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c) || bracketed && ":[]%".contains(c);
    !host.is_empty()
        && host.chars().all(plain)
        && port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port != 0))
}

fn prefix(given: Option<String>) -> Result<String, String> {
    let prefix = given.unwrap_or_else(|| DEFAULT_PREFIX.to_owned());
    let has_slashes = prefix.len() > 1 && prefix.starts_with('/') && prefix.ends_with('/');
    let readable = prefix.chars().all(|c| c.is_ascii_graphic());
    if has_slashes && readable && prefix.len() <= PREFIX_MAX {
        return Ok(prefix);
    }
    Err(format!(
        "--etcd-prefix: {prefix:?} is invalid: expected a path of at most {PREFIX_MAX} ASCII characters, without spaces, that begins and ends with a slash, such as /prism/"
    ))
}

fn tls(
    secure: bool,
    ca: Option<PathBuf>,
    client: (Option<PathBuf>, Option<PathBuf>),
) -> Result<Option<EtcdTls>, String> {
    let client = match client {
        (Some(cert), Some(key)) => Some((cert, key)),
        (None, None) => None,
        (Some(_), None) => {
            return Err("--etcd-cert needs --etcd-key, the matching private key".to_owned());
        }
        (None, Some(_)) => {
            return Err("--etcd-key needs --etcd-cert, the matching certificate".to_owned());
        }
    };
    match (secure, ca) {
        (true, Some(ca)) => Ok(Some(EtcdTls { ca, client })),
        (true, None) => Err("an https URL in --etcd-endpoints needs --etcd-ca, the CA certificates used to verify etcd".to_owned()),
        (false, None) if client.is_none() => Ok(None),
        (false, _) => Err("--etcd-ca, --etcd-cert and --etcd-key are for endpoints that begin with https://".to_owned()),
    }
}

fn login(
    user: Option<String>,
    file: Option<PathBuf>,
    password: Option<String>,
) -> Result<Option<EtcdLogin>, String> {
    let password = match (file, password) {
        (Some(_), Some(_)) => {
            return Err(format!(
                "--etcd-password-file and {PASSWORD_VAR} are both set; use only one"
            ));
        }
        (Some(path), None) => {
            let read = std::fs::read_to_string(&path);
            let text = read.map_err(|e| {
                format!("--etcd-password-file: cannot read {}: {e}", path.display())
            })?;
            let line = text.trim_end_matches(['\n', '\r']);
            if line.is_empty() || line.contains('\n') {
                return Err(format!(
                    "--etcd-password-file: {} must contain only the password, on one line",
                    path.display()
                ));
            }
            Some(line.to_owned())
        }
        (None, password) => password,
    };
    match (user, password) {
        (Some(user), Some(password)) if !user.is_empty() => Ok(Some(EtcdLogin { user, password })),
        (None, None) => Ok(None),
        (None, Some(_)) => Err("an etcd password needs --etcd-user".to_owned()),
        (Some(_), _) => Err(format!(
            "--etcd-user needs a name and its password: --etcd-password-file FILE, or {PASSWORD_VAR} in the environment"
        )),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]
    use super::*;

    fn args(change: impl FnOnce(&mut StoreArgs)) -> StoreArgs {
        let mut args = StoreArgs {
            store: Some("etcd".to_owned()),
            etcd_endpoints: Some("http://127.0.0.1:2379".to_owned()),
            ..StoreArgs::default()
        };
        change(&mut args);
        args
    }

    fn error_with(change: impl FnOnce(&mut StoreArgs)) -> String {
        read(args(change), StoreFile::default(), Mode::Bootstrap).unwrap_err()
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        let none = read(StoreArgs::default(), StoreFile::default(), Mode::Dev);
        assert!(none.unwrap().is_none());
        for (mode, expected) in [(Mode::Worker, "is for servers"), (Mode::Dev, "--bootstrap")] {
            let message = read(args(|_| {}), StoreFile::default(), mode).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
        let path = || Some(PathBuf::from("f.pem"));
        type Change = fn(&mut StoreArgs);
        let cases: [(&str, Change); 9] = [
            ("requires --store=etcd", |a| a.store = None),
            ("did you mean \"etcd\"", |a| {
                a.store = Some("etd".to_owned())
            }),
            ("needs --etcd-endpoints", |a| a.etcd_endpoints = None),
            ("needs --etcd-endpoints", |a| {
                a.etcd_endpoints = Some(" , ".to_owned())
            }),
            ("some are https", |a| {
                a.etcd_endpoints = Some("http://a:1,https://b:1".to_owned());
            }),
            ("needs --etcd-ca", |a| {
                a.etcd_endpoints = Some("https://a".to_owned())
            }),
            ("needs a name and its password", |a| {
                a.etcd_user = Some("u".to_owned())
            }),
            ("cannot read", |a| {
                a.etcd_password_file = Some("/absent/p".into())
            }),
            ("--etcd-prefix", |a| {
                a.etcd_prefix = Some("/prism".to_owned())
            }),
        ];
        for (expected, change) in cases {
            let message = error_with(change);
            assert!(message.contains(expected), "{message}");
        }
        assert!(error_with(|a| a.etcd_ca = path()).contains("begin with https"));
        assert!(error_with(|a| a.etcd_cert = path()).contains("needs --etcd-key"));
        assert!(error_with(|a| a.etcd_key = path()).contains("needs --etcd-cert"));
    }

    #[test]
    fn urls_and_prefixes_are_validated() {
        for good in [
            "http://127.0.0.1:2379",
            "https://etcd-1.example:2379/",
            "http://[::1]:2379",
            "https://[fd00::1]",
            "http://etcd",
        ] {
            assert!(is_url(good), "{good}");
        }
        for bad in [
            "127.0.0.1:2379",
            "ftp://a:1",
            "http://",
            "http://:2379",
            "http://a:0",
            "http://a:99999",
            "http://a:x",
            "http://a:1/v3",
            "http://a b:1",
            "http://user@a:1",
            "http://a::1",
            "https://",
        ] {
            assert!(!is_url(bad), "{bad}");
        }
        assert_eq!(prefix(None).unwrap(), "/prism/");
        assert_eq!(prefix(Some("/a/b/".to_owned())).unwrap(), "/a/b/");
        for bad in ["", "/", "prism/", "/a b/", "/\u{e4}/"] {
            assert!(prefix(Some(bad.to_owned())).is_err(), "{bad:?}");
        }
        assert!(prefix(Some(format!("/{}/", "x".repeat(127)))).is_err());
    }

    #[test]
    fn a_password_comes_from_one_place_and_is_one_line() {
        let dir = tempfile::tempdir().unwrap();
        let file = |text: &str| {
            let path = dir.path().join("p");
            std::fs::write(&path, text).unwrap();
            Some(path)
        };
        let user = || Some("prism".to_owned());
        let read = login(user(), file("secret\n"), None).unwrap().unwrap();
        assert_eq!((&*read.user, &*read.password), ("prism", "secret"));
        let from_env = login(user(), None, Some("other".to_owned())).unwrap();
        assert_eq!(from_env.unwrap().password, "other");
        for wrong in ["", "\n", "a\nb\n"] {
            assert!(login(user(), file(wrong), None).is_err(), "{wrong:?}");
        }
        let both = login(user(), file("a"), Some("b".to_owned())).unwrap_err();
        assert!(
            both.contains(PASSWORD_VAR) && !both.contains("\"a\""),
            "{both}"
        );
        assert!(
            login(None, file("a"), None)
                .unwrap_err()
                .contains("--etcd-user")
        );
    }
}
