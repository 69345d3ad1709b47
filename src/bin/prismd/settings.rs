//! Merges and validates the daemon's settings. Precedence: flag, environment, configuration file, default.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prism_daemon::{EtcdConfig, ExpectConfig, JoinConfig, StartedAs, TlsFiles};
use prism_types::{Labels, Name, nearest};
use serde::Deserialize;

use crate::addresses::{api, grpc, serf, servers};
use crate::args::{Args, DaemonCommand, ServerVerb};
use crate::etcd::{self, StoreFile};
use crate::issuer::{self, IssuerFile};
use crate::keep;
use crate::places::{beside, data_dir, default_data_dirs};

const HOW_TO_START: &str = "choose how to start: `prismd dev` to try Prism, `prismd --bootstrap` to create a cluster, `prismd --join=SERVER:4200` to add a server, or `prismd --role=worker --join=SERVER:4200` to add a worker; in a configuration file, use keys such as `bootstrap = true`";

impl Args {
    /// From what the parser found.
    pub(crate) fn read(found: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let mut args: Self = clap::FromArgMatches::from_arg_matches(found)?;
        args.bootstrap_is_default =
            found.value_source("bootstrap") == Some(clap::parser::ValueSource::EnvVariable);
        Ok(args)
    }

    /// Whether it is to begin a cluster of its own.
    fn bootstraps(&self, file: &File) -> bool {
        let file_begins = file.join.is_some()
            || file.bootstrap_expect.is_some()
            || file.role.as_deref() == Some("worker");
        let gives_way = self.bootstrap_is_default && (self.begins() || file_begins);
        (self.bootstrap && !gives_way) || (file.bootstrap == Some(true) && !self.begins())
    }

    /// Whether the command line or the environment says how to begin, which counts above `bootstrap` of the file.
    fn begins(&self) -> bool {
        self.command.is_some()
            || self.join.is_some()
            || self.bootstrap_expect.is_some()
            || self.role.as_deref() == Some("worker")
    }

    /// How the node lives, and the servers that it is told of. A data directory that is named goes on as what it was.
    fn how(&self, file: &File) -> Result<(Mode, Vec<String>), String> {
        let bootstrap = self.bootstraps(file);
        let role = self.role.as_ref().or(file.role.as_ref());
        let role = role
            .map(|role| one_of("--role", role, &["server", "worker"]))
            .transpose()?;
        let worker = role.as_deref() == Some("worker");
        let join = self.join.as_deref().or(file.join.as_deref());
        let named = self.data_dir.clone().or(file.data_dir.clone());
        let data = match named {
            None => data_dir(None, Mode::Worker).ok().filter(|_| worker),
            named => Some(data_dir(named, Mode::Worker)?),
        };
        let was = data.as_deref().and_then(prism_daemon::started_as);
        let begins = self.command.is_some() || bootstrap;
        // A founder is replaced by a machine with the same settings, and a token of the cluster that is there by now.
        let token_file = self.token_file.as_ref().or(file.token_file.as_ref());
        let has_join_token = || {
            token_file.is_some_and(|path| {
                path.is_file() && matches!(token::<prism_daemon::JoinToken>(path), Ok(Some(_)))
            })
        };
        let expected = self
            .bootstrap_expect
            .or(file.bootstrap_expect)
            .filter(|_| !has_join_token());
        let mode = match (expected, was) {
            (Some(n), _) => expect_mode(n, begins || worker, join.is_some())?,
            (None, Some(StartedAs::Worker)) if !begins && role.is_none() => Mode::Worker,
            (None, Some(StartedAs::Server)) if !begins && !worker && join.is_none() => {
                Mode::Bootstrap
            }
            (None, None)
                if !begins
                    && !worker
                    && join.is_none()
                    && let Some(data) = &data =>
            {
                return Err(format!(
                    "{} has no data to resume from; check that its disk is mounted, or {HOW_TO_START}",
                    data.display()
                ));
            }
            (None, _) => mode(self.command.as_ref(), bootstrap, worker, join.is_some())?,
        };
        let founds = || {
            let data = data_dir(self.data_dir.clone().or(file.data_dir.clone()), mode);
            data.is_ok_and(|data| prism_daemon::started_as(&data).is_none())
        };
        if mode == Mode::Bootstrap && join.is_none() && has_join_token() && founds() {
            return Err("these settings would create a new cluster, but --token-file contains a join token for an existing one; to join it, set --join (PRISM_JOIN), plus --role=worker (PRISM_ROLE) for a worker".to_owned());
        }
        match (join, was) {
            (None, Some(StartedAs::Worker)) => Ok((mode, Vec::new())),
            // The first server is told where the others are now, and its unit file still says how it began.
            (Some(_), Some(StartedAs::Server)) if mode == Mode::Bootstrap => {
                Ok((Mode::Join, servers(join, Mode::Join)?))
            }
            _ => Ok((mode, servers(join, mode)?)),
        }
    }

    /// The directory and the consent, if a server is to be recovered and none started.
    pub(crate) fn recover(&self) -> Option<Result<(PathBuf, bool), String>> {
        let Some(DaemonCommand::Server(ServerVerb::Recover { yes })) = self.command else {
            return None;
        };
        let of_file = match &self.config {
            Some(path) => read_file(path).map(|file| file.data_dir),
            None => Ok(prism_cli::dirs::of_settings()),
        };
        let data =
            of_file.and_then(|named| data_dir(self.data_dir.clone().or(named), Mode::Bootstrap));
        Some(data.map(|data| (data, yes)))
    }

    /// The data directories whose work is to be ended, if that is all that is to be done.
    /// Also whether it was said which, in place of all that this account can have.
    pub(crate) fn end(&self) -> Option<Result<(Vec<PathBuf>, bool), String>> {
        if !matches!(
            self.command,
            Some(DaemonCommand::End { .. } | DaemonCommand::Purge { .. })
        ) {
            return None;
        }
        // Whoever names the place needs no settings, which may be why it is to end.
        if let (Some(data), None) = (&self.data_dir, &self.config) {
            let data = data_dir(Some(data.clone()), Mode::Bootstrap);
            return Some(data.map(|data| (vec![data], true)));
        }
        let of_file = self.config.as_deref().map(read_file).transpose();
        let named = of_file.map(|file| self.data_dir.clone().or(file.and_then(|f| f.data_dir)));
        Some(named.and_then(|named| match named {
            Some(data) => data_dir(Some(data), Mode::Bootstrap).map(|data| (vec![data], true)),
            // The machine's settings may have been edited since its server was started, so they are only one more place to look.
            None => default_data_dirs().map(|mut all| {
                all.extend(prism_cli::dirs::of_settings().filter(|data| !all.contains(data)));
                // Who names a place for state keeps apart from the rest, and files are removed only where they are expected.
                let only_ends = matches!(
                    self.command,
                    Some(DaemonCommand::End {
                        remove_files: false
                    })
                );
                // The work of `prismd dev` ends with it, and its files stay.
                all.extend(data_dir(None, Mode::Dev).ok().filter(|_| !only_ends));
                if only_ends && prism_cli::dirs::told("XDG_STATE_HOME").is_none() {
                    crate::end::add_abandoned(&mut all);
                }
                (all, false)
            }),
        }))
    }

    /// Where manual pages are to be written, if that is all that is to be done.
    pub(crate) fn manual(&self) -> Option<&Path> {
        match &self.command {
            Some(DaemonCommand::Manual { into }) => Some(into),
            _ => None,
        }
    }
}

/// The file.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct File {
    bootstrap: Option<bool>,
    role: Option<String>,
    serf: Option<String>,
    advertise: Option<String>,
    join: Option<String>,
    strict_join: Option<bool>,
    remove_gone_after: Option<String>,
    forget_workers_after: Option<String>,
    announce_mdns: Option<bool>,
    bootstrap_expect: Option<u16>,
    token_file: Option<PathBuf>,
    name: Option<Name>,
    api: Option<String>,
    grpc: Option<String>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
    data_dir: Option<PathBuf>,
    labels: BTreeMap<String, String>,
    cors_origins: Vec<String>,
    public_url: Option<String>,
    allow_plain: Option<bool>,
    pressure_threshold: Option<f64>,
    log_level: Option<String>,
    log_format: Option<String>,
    #[serde(flatten)]
    keep: keep::KeepFile,
    #[serde(flatten)]
    offers: crate::offers::OfferArgs,
    #[serde(flatten)]
    drivers: crate::drivers::DriverArgs,
    #[serde(flatten)]
    services: crate::services::ServiceArgs,
    #[serde(flatten)]
    history: crate::history::HistoryArgs,
    #[serde(flatten)]
    timeouts: crate::timeouts::TimeoutArgs,
    #[serde(flatten)]
    telemetry: crate::telemetry::TelemetryArgs,
    #[serde(flatten)]
    store: StoreFile,
    #[serde(flatten)]
    issuer: IssuerFile,
    #[serde(flatten)]
    unknown: BTreeMap<String, toml::Value>,
}

const FILE_KEYS: [&str; 25] = [
    "cors_origins",
    "public_url",
    "bootstrap",
    "role",
    "serf",
    "advertise",
    "join",
    "strict_join",
    "remove_gone_after",
    "forget_workers_after",
    "announce_mdns",
    "bootstrap_expect",
    "token_file",
    "name",
    "api",
    "grpc",
    "tls_cert",
    "tls_key",
    "tls_ca",
    "data_dir",
    "labels",
    "allow_plain",
    "pressure_threshold",
    "log_level",
    "log_format",
];

/// How the node lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// What it runs ends with it.
    Dev,
    /// What it runs goes on without it.
    Bootstrap,
    /// One of several servers; what it runs goes on without it.
    Join,
    /// One of several that found a cluster together; what it runs goes on without it.
    Expect,
    /// It runs work for a server; what it runs goes on without it.
    Worker,
}

/// Checked settings.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) mode: Mode,
    pub(crate) serf: Option<SocketAddr>,
    pub(crate) advertise: Option<String>,
    pub(crate) join: JoinConfig,
    /// The token file that was named, if it is not there. A member needs none.
    pub(crate) absent_token_file: Option<PathBuf>,
    pub(crate) etcd: Option<EtcdConfig>,
    pub(crate) vault: issuer::VaultSettings,
    pub(crate) strict_join: bool,
    pub(crate) remove_gone_after: Option<Duration>,
    pub(crate) forget_workers_after: Option<Duration>,
    pub(crate) retention: prism_daemon::Retention,
    pub(crate) announce_mdns: bool,
    pub(crate) expect: Option<ExpectConfig>,
    pub(crate) name: Option<Name>,
    pub(crate) api: SocketAddr,
    pub(crate) api_tls: bool,
    pub(crate) grpc: Option<SocketAddr>,
    pub(crate) drivers: prism_daemon::DriverSettings,
    pub(crate) services: prism_daemon::ServiceSettings,
    pub(crate) history: Option<prism_daemon::HistorySettings>,
    pub(crate) tls: Option<TlsFiles>,
    pub(crate) data_dir: PathBuf,
    pub(crate) labels: Labels,
    pub(crate) allow_plain: bool,
    pub(crate) cors_origins: Vec<prism_daemon::CorsOrigin>,
    pub(crate) public_url: Option<prism_daemon::PublicUrl>,
    pub(crate) offers: prism_daemon::OfferConfig,
    pub(crate) telemetry: crate::telemetry::TelemetrySettings,
    pub(crate) timeouts: prism_daemon::ClusterTimeouts,
    pub(crate) pressure_threshold: f64,
    pub(crate) log_level: String,
    pub(crate) log_json: bool,
}

impl Settings {
    /// Merges and checks.
    pub(crate) fn read(args: Args) -> Result<Self, String> {
        let file = args.config.as_deref().map(read_file).transpose()?;
        let file = file.unwrap_or_default();
        let (mode, servers) = args.how(&file)?;
        let expected = args.bootstrap_expect.or(file.bootstrap_expect);
        let strict_join = args.strict_join || file.strict_join.unwrap_or(false);
        strict(strict_join, mode)?;
        let token_file = args.token_file.or(file.token_file);
        let join = join_config(servers, token_file.as_deref(), mode)?;
        let labels = labels(file.labels, args.labels.as_deref())?;
        let tls = tls_files(
            args.tls_cert.or(file.tls_cert),
            args.tls_key.or(file.tls_key),
            args.tls_ca.or(file.tls_ca),
        )?;
        let (api, api_tls) = api(args.api.or(file.api).as_deref(), mode)?;
        let expect = expect_config(expected, token_file.as_deref(), mode)?;
        let forget = args.forget_workers_after.or(file.forget_workers_after);
        let forget = forget.as_deref().unwrap_or("180d");
        let gone = args.remove_gone_after.or(file.remove_gone_after);
        let gone = gone.as_deref().unwrap_or("24h");
        // The file may be that of a server, as the image's is.
        let is_made_worker = mode == Mode::Worker && file.role.is_none();
        let serf_of_file = file.serf.filter(|_| !is_made_worker);
        let vault = issuer::read(args.issuer, file.issuer, mode)?;
        Ok(Self {
            mode,
            serf: serf(args.serf.or(serf_of_file).as_deref(), mode)?,
            advertise: args.advertise.or(file.advertise),
            join,
            absent_token_file: token_file.filter(|path| !path.exists()),
            etcd: etcd::read(args.store, file.store, mode)?,
            grpc: grpc(args.grpc.or(file.grpc), mode, vault.issuer.is_some())?,
            vault,
            strict_join,
            announce_mdns: args.announce_mdns || file.announce_mdns.unwrap_or(false),
            remove_gone_after: time_or_never("--remove-gone-after", gone)?,
            forget_workers_after: time_or_never("--forget-workers-after", forget)?,
            retention: keep::read(args.keep, file.keep)?,
            expect,
            name: args.name.or(file.name),
            api,
            api_tls: api_tls || tls.is_some(),
            tls,
            data_dir: data_dir(args.data_dir.or(file.data_dir), mode)?,
            labels,
            cors_origins: origins(&args.cors_origins.unwrap_or(file.cors_origins))?,
            public_url: public_url(args.public_url.or(file.public_url))?,
            allow_plain: args.allow_plain || file.allow_plain.unwrap_or(false),
            offers: crate::offers::read(args.offers, file.offers)?,
            drivers: crate::drivers::read(args.drivers, file.drivers)?,
            history: crate::history::read(args.history, file.history, mode)?,
            services: crate::services::read(args.services, file.services, mode)?,
            telemetry: crate::telemetry::read(args.telemetry, file.telemetry, mode)?,
            timeouts: crate::timeouts::read(args.timeouts, file.timeouts)?,
            pressure_threshold: threshold(args.pressure_threshold.or(file.pressure_threshold))?,
            log_level: log_level(args.log_level, file.log_level)?,
            log_json: log_json(args.log_format.or(file.log_format))?,
        })
    }
}

fn join_config(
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

fn expect_config(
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

fn public_url(given: Option<String>) -> Result<Option<prism_daemon::PublicUrl>, String> {
    let given = given.filter(|text| !text.trim().is_empty());
    given
        .map(|text| text.parse().map_err(|why| format!("--public-url: {why}")))
        .transpose()
}

fn origins(given: &[String]) -> Result<Vec<prism_daemon::CorsOrigin>, String> {
    let said = given.iter().filter(|text| !text.trim().is_empty());
    said.map(|text| text.parse().map_err(|why| format!("--cors-origins: {why}")))
        .collect()
}

fn log_level(given: Option<String>, in_file: Option<String>) -> Result<String, String> {
    let debug = prism_cli::debug_requested().then(|| "debug".to_owned());
    let level = given
        .or(debug)
        .or(in_file)
        .unwrap_or_else(|| "info".to_owned());
    let levels = ["error", "warn", "info", "debug", "trace"];
    one_of("--log-level", &level, &levels)
}

fn log_json(given: Option<String>) -> Result<bool, String> {
    let format = given.unwrap_or_else(|| "text".to_owned());
    Ok(one_of("--log-format", &format, &["text", "json"])? == "json")
}

/// The share of memory in use above which nothing new is started.
fn threshold(given: Option<f64>) -> Result<f64, String> {
    let threshold = given.unwrap_or(0.8);
    if (0.0..=1.0).contains(&threshold) {
        return Ok(threshold);
    }
    Err(format!(
        "--pressure-threshold: {threshold} is not between 0 and 1"
    ))
}

/// The labels of the file, and those of the command line above them.
fn labels(mut all: Labels, given: Option<&str>) -> Result<Labels, String> {
    let pairs = given.unwrap_or_default().split(',');
    for pair in pairs.filter(|p| !p.is_empty()) {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("--labels: {pair:?} is not key=value"))?;
        all.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    Ok(all)
}

/// How the node lives, as the command line says.
fn mode(
    verb: Option<&DaemonCommand>,
    bootstrap: bool,
    worker: bool,
    joins: bool,
) -> Result<Mode, String> {
    match (verb, bootstrap) {
        (None, false) if joins && !worker => Ok(Mode::Join),
        (None, false) if worker => Ok(Mode::Worker),
        (Some(DaemonCommand::Server(_) | DaemonCommand::End { .. } | DaemonCommand::Purge { .. } | DaemonCommand::Manual { .. }), _) => {
            Err("this subcommand does not start a node".to_owned())
        }
        (Some(_), _) | (None, true) if worker => Err("--role=worker cannot be used with `dev` or --bootstrap; a worker joins an existing cluster with --join and --token-file".to_owned()),
        (Some(DaemonCommand::Dev), false) => Ok(Mode::Dev),
        (None, true) => Ok(Mode::Bootstrap),
        (Some(DaemonCommand::Dev), true) => Err("--bootstrap cannot be used with `dev`; use `prismd dev` to try Prism or `prismd --bootstrap` for a permanent server".to_owned()),
        (None, false) => Err(HOW_TO_START.to_owned()),
    }
}

/// The same when several servers are to found a cluster together.
fn expect_mode(servers: u16, other: bool, joins: bool) -> Result<Mode, String> {
    if other {
        return Err("--bootstrap-expect cannot be used with `dev`, --bootstrap or --role=worker: it starts one of the initial servers of a new cluster".to_owned());
    }
    if !(1..=7).contains(&servers) {
        return Err(format!(
            "--bootstrap-expect: expected 1 to 7 servers, found {servers}"
        ));
    }
    if servers > 1 && !joins {
        return Err("--bootstrap-expect needs --join with the initial servers, such as --join=a:4200,b:4200,c:4200".to_owned());
    }
    Ok(Mode::Expect)
}

fn time_or_never(flag: &str, given: &str) -> Result<Option<Duration>, String> {
    match given {
        "never" => Ok(None),
        text => match prism_types::parse_duration(text) {
            Ok(time) if time.0 >= 1_000 => Ok(Some(Duration::from_millis(time.0))),
            Ok(_) => Err(format!("{flag}: expected at least 1s, or `never`")),
            Err(why) => Err(format!("{flag}: {why}, or `never`")),
        },
    }
}

/// Whether there is anything to be strict about.
fn strict(asked: bool, mode: Mode) -> Result<(), String> {
    match mode {
        _ if !asked => Ok(()),
        Mode::Join | Mode::Worker => Ok(()),
        Mode::Expect => Err("--strict-join cannot be used with --bootstrap-expect, which already waits for every listed server".to_owned()),
        Mode::Dev | Mode::Bootstrap => Err("--strict-join requires --join".to_owned()),
    }
}

/// The token in a file; `None` when there is no such file, as after it was removed from a machine that has joined.
fn token<T: std::str::FromStr<Err = String>>(path: &Path) -> Result<Option<T>, String> {
    match std::fs::read_to_string(path) {
        Ok(text) => match text.parse() {
            Ok(token) => Ok(Some(token)),
            Err(why) => Err(format!("--token-file: {}: {why}", path.display())),
        },
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(format!("--token-file: cannot read {}: {e}", path.display())),
    }
}

pub(crate) fn one_of(what: &str, given: &str, known: &[&str]) -> Result<String, String> {
    if known.contains(&given) {
        return Ok(given.to_owned());
    }
    let hint = nearest(given, known.iter().copied())
        .map_or_else(String::new, |n| format!("; did you mean {n:?}"));
    Err(format!(
        "{what}: {given:?} is not one of {}{hint}",
        known.join(", ")
    ))
}

/// The parser quotes the faulty line. A line with a URL is only numbered, because it may contain a password.
fn describe_toml_error(text: &str, error: &toml::de::Error) -> String {
    let offset = error
        .span()
        .map_or(0, |span| span.start)
        .min(text.trim_end().len());
    let line = text
        .bytes()
        .take(offset)
        .filter(|byte| *byte == b'\n')
        .count();
    match text.lines().nth(line) {
        Some(quoted) if quoted.contains("://") => format!("line {}: {}", line + 1, error.message()),
        _ => error.to_string(),
    }
}

fn read_file(path: &Path) -> Result<File, String> {
    let text = std::fs::read_to_string(path).map_err(|e| {
        const SAMPLE: &str = "/usr/share/prism/prism.toml";
        let hint = match !path.exists() && Path::new(SAMPLE).exists() {
            true => format!("; create it by copying {SAMPLE}"),
            false => String::new(),
        };
        format!("cannot read {}: {e}{hint}", path.display())
    })?;
    let mut file: File = toml::from_str(&text)
        .map_err(|e| format!("{}: {}", path.display(), describe_toml_error(&text, &e)))?;
    if let Some(key) = file.unknown.keys().next() {
        let known = || {
            let all = FILE_KEYS.into_iter().chain(etcd::FILE_KEYS);
            all.chain(issuer::FILE_KEYS)
                .chain(keep::FILE_KEYS)
                .chain(crate::offers::FILE_KEYS)
                .chain(crate::timeouts::FILE_KEYS)
                .chain(crate::telemetry::FILE_KEYS)
                .chain(crate::drivers::FILE_KEYS)
                .chain(crate::services::FILE_KEYS)
                .chain(crate::history::FILE_KEYS)
        };
        let hint =
            nearest(key, known()).map_or_else(String::new, |n| format!("; did you mean {n:?}"));
        return Err(format!(
            "{}: unknown key {key:?}{hint}; valid keys are {}",
            path.display(),
            known().collect::<Vec<_>>().join(", ")
        ));
    }
    let folder = path.parent().unwrap_or(Path::new(""));
    let paths = [
        &mut file.data_dir,
        &mut file.token_file,
        &mut file.tls_cert,
        &mut file.tls_key,
        &mut file.tls_ca,
        &mut file.services.acme_ca,
        &mut file.history.history_password_file,
    ];
    for named in paths.into_iter().flatten() {
        *named = beside(folder, named);
    }
    Ok(file)
}

/// The files of a certificate for the API.
fn tls_files(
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on stops there")]
    use super::*;
    use clap::Parser;

    /// The file that packages install.
    const SHIPPED: &str = include_str!("../../../packaging/prism.toml");

    #[test]
    fn data_is_at_the_same_place_wherever_it_is_started() {
        let home = std::env::home_dir().unwrap();
        for line in ["dev --data-dir=~/mine", "dev --data-dir ~/mine"] {
            assert_eq!(read("", line).unwrap().data_dir, home.join("mine"));
        }
        let file = "bootstrap = true\ndata_dir = \"~/mine\"";
        assert_eq!(read(file, "").unwrap().data_dir, home.join("mine"));
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("server")).unwrap();
        std::fs::write(dir.path().join("server/format"), "1").unwrap();
        let line = |at: &Path| format!("--bootstrap --data-dir={}", at.display());
        let refused = read("", &line(dir.path())).err().unwrap();
        assert!(refused.contains("has no Prism data"), "{refused}");
        assert!(read("", &line(&dir.path().join("server"))).is_ok());
    }

    fn read(file: &str, line: &str) -> Result<Settings, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("prism.toml");
        std::fs::write(&path, file).unwrap();
        let config = format!("--config={}", path.display());
        let words = std::iter::once("prismd").chain(line.split_whitespace());
        Settings::read(Args::try_parse_from(words.chain([&*config])).unwrap())
    }

    #[test]
    fn the_installed_file_starts_a_server_and_shows_every_key() {
        assert_eq!(read(SHIPPED, "").unwrap().mode, Mode::Bootstrap);
        // What is shown is right as well: taken in, it is refused for what does not go together, not for a key or its value.
        let shown = SHIPPED.lines().map(|line| match line.strip_prefix('#') {
            Some(shown) if shown.starts_with(|c: char| c.is_ascii_lowercase()) => shown,
            _ => line,
        });
        let all = shown.collect::<Vec<_>>().join("\n");
        let keys: toml::Table = toml::from_str(&all).unwrap();
        let known = FILE_KEYS.into_iter().chain(etcd::FILE_KEYS);
        for key in known
            .chain(issuer::FILE_KEYS)
            .chain(keep::FILE_KEYS)
            .chain(crate::offers::FILE_KEYS)
            .chain(crate::timeouts::FILE_KEYS)
            .chain(crate::telemetry::FILE_KEYS)
            .chain(crate::drivers::FILE_KEYS)
            .chain(crate::services::FILE_KEYS)
            .chain(crate::history::FILE_KEYS)
        {
            assert!(keys.contains_key(key), "{key}");
        }
        let file: File = toml::from_str(&all).unwrap();
        assert!(file.unknown.is_empty(), "{:?}", file.unknown);
    }

    #[test]
    fn a_syntax_error_does_not_quote_a_password() {
        let why = read("history_url = 'postgres://a:s3cret@localhost", "dev").unwrap_err();
        assert!(why.contains("line 1") && !why.contains("s3cret"), "{why}");
    }

    #[test]
    fn docker_is_off_unless_a_setting_enables_it() {
        let usual = prism_daemon::DockerConfig::DEFAULT_HOST;
        for (file, line, host) in [
            ("", "dev", None),
            ("", "--docker-driver dev", Some(usual)),
            ("docker_host = '/a'", "dev", Some("/a")),
            ("docker_host = '/a'", "dev --docker-driver=false", None),
            ("docker_driver = false", "dev --docker-host=/b", Some("/b")),
        ] {
            let settings = read(file, &format!("{line} --api=127.0.0.1:0")).unwrap();
            assert_eq!(settings.drivers.docker_host.as_deref(), host, "{line}");
        }
    }

    #[test]
    fn unusable_workload_settings_are_refused_by_name() {
        for line in [
            "--grpc 127.0.0.1:0 --role=worker --join=a:4200",
            "--grpc 50051",
            "--docker-host tcp://127.0.0.1:1",
            "--allow-privileged",
            "--reconcile-interval 0s",
        ] {
            let why = read("bootstrap = true", line).unwrap_err();
            assert!(why.starts_with(line.split(' ').next().unwrap()), "{why}");
        }
    }

    #[test]
    fn the_command_line_says_above_the_file_how_to_begin() {
        let file = "bootstrap = true\n";
        for (line, mode) in [
            ("", Mode::Bootstrap),
            ("dev --api=127.0.0.1:0", Mode::Dev),
            ("--join=a:4200", Mode::Join),
            ("--role=worker --join=a:4200", Mode::Worker),
            ("--bootstrap-expect=3 --join=a:4200", Mode::Expect),
        ] {
            assert_eq!(read(file, line).unwrap().mode, mode, "{line}");
        }
        let why = read("bootstrap = true\njoin = \"a:4200\"", "").unwrap_err();
        assert!(why.contains("--bootstrap"), "{why}");
        assert!(read("bootstrap = false", "").is_err());
    }
}
