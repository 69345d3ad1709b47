//! Parses and validates the `--api`, `--grpc`, `--serf` and `--join` addresses.

use std::net::SocketAddr;

use crate::settings::Mode;

/// Default listen address of the API.
const DEFAULT_API: &str = "127.0.0.1:8008";

/// Returns the API's listen address and whether it uses TLS, which non-loopback addresses require.
pub(crate) fn api(given: Option<&str>, mode: Mode) -> Result<(SocketAddr, bool), String> {
    // Ignore `PRISM_API` on a worker: it opens no port, and may share its environment with clients.
    let is_from_env = |text: &&str| std::env::var("PRISM_API").is_ok_and(|set| set == *text);
    let given = given.filter(|text| mode != Mode::Worker || !is_from_env(text));
    let text = given.unwrap_or(DEFAULT_API);
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let address: Option<SocketAddr> = rest.trim_end_matches('/').parse().ok();
    let Some(address) = address.filter(|_| matches!(scheme, "" | "http" | "https")) else {
        let from = match is_from_env(&text) {
            true => "PRISM_API (prismd's listen address)",
            false => "--api",
        };
        return Err(format!(
            "{from}: {text:?} is not an address: expected IP:PORT, such as 127.0.0.1:8008, 0.0.0.0:8008 or https://[::1]:8008"
        ));
    };
    let is_exposed = !address.ip().is_loopback();
    if is_exposed && scheme == "http" {
        return Err(format!(
            "--api: {address} is not a loopback address, so the API requires TLS; remove http://"
        ));
    }
    let is_port_taken =
        given.is_none() && mode == Mode::Dev && std::net::TcpListener::bind(address).is_err();
    let address = if is_port_taken {
        SocketAddr::new(address.ip(), 0)
    } else {
        address
    };
    Ok((address, is_exposed || scheme == "https"))
}

/// The address of the gRPC node service.
pub(crate) fn grpc(given: Option<String>) -> Result<Option<SocketAddr>, String> {
    let Some(text) = given else { return Ok(None) };
    let invalid =
        |_| format!("--grpc: {text:?} is not an address: expected IP:PORT, such as 0.0.0.0:50051");
    text.parse().map(Some).map_err(invalid)
}

/// The address on which a node accepts cluster members.
pub(crate) fn serf(given: Option<&str>) -> Result<Option<SocketAddr>, String> {
    let Some(text) = given else {
        return Ok(None);
    };
    let invalid = |_| {
        format!(
            "--serf: {text:?} is not an address: expected IP:PORT, such as 0.0.0.0:4200 or [::]:4200"
        )
    };
    text.parse().map(Some).map_err(invalid)
}

/// The servers that a node joins.
pub(crate) fn servers(given: Option<&str>, mode: Mode) -> Result<Vec<String>, String> {
    let all: Vec<String> = given
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|server| !server.is_empty())
        .map(str::to_owned)
        .collect();
    match (mode, all.is_empty()) {
        (Mode::Worker, true) => Err(
            "--role=worker needs --join with a server address, such as --join=first-node:4200"
                .to_owned(),
        ),
        (Mode::Dev | Mode::Bootstrap, false) => Err(
            "--join cannot be used with `dev` or --bootstrap, which create a new cluster"
                .to_owned(),
        ),
        (Mode::Expect, _) if all.iter().any(|server| server == "mdns") => Err(
            "--join=mdns cannot be used with --bootstrap-expect; list the initial servers as HOST:PORT"
                .to_owned(),
        ),
        _ => match all.iter().find(|server| !has_port(server) && *server != "mdns") {
            Some(bad) => Err(format!(
                "--join: {bad:?} is not HOST:PORT or `mdns`; use an address such as first-node:4200 or [fd00::1]:4200"
            )),
            None => Ok(all),
        },
    }
}

fn has_port(server: &str) -> bool {
    server.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|p| p != 0)
    })
}
