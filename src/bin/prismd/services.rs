//! Settings for published ports, routes, their certificates, and service traffic between nodes.

use std::io::Read;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use prism_daemon::ServiceSettings;
use prism_server::AcmeSettings;

use crate::help;
use crate::settings::Mode;

pub(crate) const FILE_KEYS: [&str; 9] = [
    "proxy_listen",
    "proxy_advertise",
    "http_listen",
    "https_listen",
    "no_ingress",
    "trusted_proxy",
    "acme_email",
    "acme_directory",
    "acme_ca",
];

const MAX_CA_BYTES: u64 = 1 << 20;

// Both the flags and the keys of the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct ServiceArgs {
    /// Accept service traffic from other nodes on this address, with mutual TLS. A server forwards traffic between workers that have none [default: on servers, the IP of --serf with the previous port or 4210; on workers, closed]
    #[arg(
        long,
        global = true,
        env = "PRISM_PROXY_LISTEN",
        value_name = "ADDRESS"
    )]
    #[arg(help_heading = help::CLUSTER)]
    proxy_listen: Option<String>,
    /// Advertise these addresses for --proxy-listen, as HOST or HOST:PORT [default: the host of --advertise, or detected from the routing table]
    #[arg(long, global = true, env = "PRISM_PROXY_ADVERTISE")]
    #[arg(value_name = "HOST", value_delimiter = ',', help_heading = help::CLUSTER)]
    proxy_advertise: Option<Vec<String>>,
    /// Serve HTTP routes on this address, while any route exists [default: 0.0.0.0:80]
    #[arg(long, global = true, env = "PRISM_HTTP_LISTEN", value_name = "ADDRESS")]
    #[arg(help_heading = help::ROUTES)]
    http_listen: Option<String>,
    /// Serve HTTPS routes on this address, while any route uses TLS [default: 0.0.0.0:443]
    #[arg(
        long,
        global = true,
        env = "PRISM_HTTPS_LISTEN",
        value_name = "ADDRESS"
    )]
    #[arg(help_heading = help::ROUTES)]
    https_listen: Option<String>,
    /// Serve no published ports or routes, except for workloads pinned to this node [default: false]
    #[arg(long, global = true, env = "PRISM_NO_INGRESS", value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), help_heading = help::ROUTES)]
    no_ingress: Option<bool>,
    /// Accept X-Forwarded-* headers from this address or range, such as 10.0.0.0/8; repeatable [default: none]
    #[arg(long, global = true, env = "PRISM_TRUSTED_PROXY", value_name = "RANGE")]
    #[arg(value_delimiter = ',', help_heading = help::ROUTES)]
    trusted_proxy: Option<Vec<String>>,
    /// Enable ACME for `tls: auto` routes with this contact address, and accept the certificate authority's terms; set it on every server
    #[arg(long, global = true, env = "PRISM_ACME_EMAIL", value_name = "EMAIL")]
    #[arg(help_heading = help::ROUTES)]
    acme_email: Option<String>,
    /// Enable ACME with this directory [default: Let's Encrypt with --acme-email]
    #[arg(long, global = true, env = "PRISM_ACME_DIRECTORY", value_name = "URL")]
    #[arg(help_heading = help::ROUTES)]
    acme_directory: Option<String>,
    /// Also trust the certificate authorities in this PEM file for --acme-directory
    #[arg(long, global = true, env = "PRISM_ACME_CA", value_name = "FILE")]
    #[arg(help_heading = help::ROUTES)]
    pub(crate) acme_ca: Option<PathBuf>,
}

#[derive(Debug)]
pub(crate) struct ServiceOptions {
    pub(crate) proxy: ServiceSettings,
    pub(crate) acme: Option<AcmeSettings>,
}

pub(crate) fn read(
    flags: ServiceArgs,
    file: ServiceArgs,
    mode: Mode,
) -> Result<ServiceOptions, String> {
    let email = flags.acme_email.or(file.acme_email);
    let directory = flags.acme_directory.or(file.acme_directory);
    let ca = flags.acme_ca.or(file.acme_ca);
    if mode == Mode::Worker && (email.is_some() || directory.is_some() || ca.is_some()) {
        return Err("--acme-email, --acme-directory and --acme-ca are for servers; a worker receives its certificates from them".to_owned());
    }
    let defaults = ServiceSettings::default();
    let http_listen = address("--http-listen", flags.http_listen.or(file.http_listen))?
        .unwrap_or(defaults.http_listen);
    let https_listen = address("--https-listen", flags.https_listen.or(file.https_listen))?
        .unwrap_or(defaults.https_listen);
    if http_listen == https_listen && http_listen.port() != 0 {
        return Err(format!(
            "--http-listen and --https-listen are both {http_listen}; use two ports"
        ));
    }
    let proxy = ServiceSettings {
        proxy_listen: address("--proxy-listen", flags.proxy_listen.or(file.proxy_listen))?,
        proxy_advertise: list(flags.proxy_advertise.or(file.proxy_advertise), advertised)?,
        ingress: flags.no_ingress.or(file.no_ingress) != Some(true),
        http_listen,
        https_listen,
        trusted_proxies: list(flags.trusted_proxy.or(file.trusted_proxy), |text| {
            text.parse::<prism_types::IpRange>()
                .map_err(|why| format!("--trusted-proxy: {why}"))
        })?,
    };
    Ok(ServiceOptions {
        proxy,
        acme: AcmeSettings::new(email, directory, ca.as_deref().map(read_ca).transpose()?)?,
    })
}

fn list<T>(
    given: Option<Vec<String>>,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    given
        .iter()
        .flatten()
        .map(|text| text.trim())
        .filter(|text| !text.is_empty())
        .map(parse)
        .collect()
}

fn address(flag: &str, given: Option<String>) -> Result<Option<SocketAddr>, String> {
    let Some(text) = given else { return Ok(None) };
    let wrong =
        |_| format!("{flag}: {text:?} is not an address: expected IP:PORT, such as 0.0.0.0:8080");
    text.parse().map(Some).map_err(wrong)
}

fn advertised(text: &str) -> Result<String, String> {
    let is_usable = if let Ok(ip) = text.parse::<IpAddr>() {
        !ip.is_unspecified()
    } else if let Ok(address) = text.parse::<SocketAddr>() {
        !address.ip().is_unspecified() && address.port() != 0
    } else if let Some((host, port)) = text.split_once(':') {
        prism_types::is_host_name(host) && port.parse::<u16>().is_ok_and(|port| port != 0)
    } else {
        prism_types::is_host_name(text)
    };
    is_usable.then(|| text.to_owned()).ok_or_else(|| format!("--proxy-advertise: other nodes cannot connect to {text:?}; use HOST or HOST:PORT, such as first-node:4210"))
}

fn read_ca(path: &Path) -> Result<String, String> {
    let text = std::fs::File::open(path)
        .and_then(|file| std::io::read_to_string(file.take(MAX_CA_BYTES + 1)));
    match text {
        Ok(text) if text.len() as u64 <= MAX_CA_BYTES => Ok(text),
        Ok(_) => Err(format!("--acme-ca: {} exceeds 1 MiB", path.display())),
        Err(why) => Err(format!("--acme-ca: cannot read {}: {why}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Args;

    fn settings(file: &str, line: &str, mode: Mode) -> Result<ServiceOptions, String> {
        let args = Args::try_parse_from(format!("prismd {line}").split_whitespace()).unwrap();
        read(args.services, toml::from_str(file).unwrap(), mode)
    }

    #[test]
    fn flags_override_the_file() {
        let file = "no_ingress = true\ntrusted_proxy = ['::1']\nhttp_listen = '127.0.0.1:81'";
        let line = "--no-ingress=false --trusted-proxy=10.0.0.0/8,fd00::/8";
        let merged = settings(file, line, Mode::Dev).unwrap().proxy;
        assert!(merged.ingress);
        assert_eq!(
            (merged.trusted_proxies.len(), merged.http_listen.port()),
            (2, 81)
        );
    }

    #[test]
    fn acme_is_off_until_a_server_enables_it() {
        let line = "--acme-email=ops@example.com";
        assert!(settings("", "", Mode::Dev).unwrap().acme.is_none());
        assert!(settings("", line, Mode::Dev).unwrap().acme.is_some());
        assert!(settings("", line, Mode::Worker).is_err());
    }

    #[test]
    fn unusable_values_are_refused_by_name() {
        for line in [
            "--proxy-listen 4210",
            "--proxy-advertise 0.0.0.0",
            "--proxy-advertise https://node",
            "--http-listen 0.0.0.0:443",
            "--https-listen node:443",
            "--trusted-proxy all",
            "--acme-ca missing.pem",
        ] {
            let why = settings("", line, Mode::Dev).unwrap_err();
            assert!(why.starts_with(line.split(' ').next().unwrap()), "{why}");
        }
    }
}
