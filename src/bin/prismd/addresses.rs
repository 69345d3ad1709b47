//! The addresses among the settings: where a node listens, and whom it joins.

use std::net::SocketAddr;

use crate::settings::Mode;

/// Where the API listens unless said otherwise.
const API: &str = "127.0.0.1:8008";

/// The address to listen on, and whether with TLS: off loopback nothing listens without.
pub(crate) fn api(given: Option<&str>, mode: Mode) -> Result<(SocketAddr, bool), String> {
    // A worker opens no port, and its variables may be shared with clients.
    let is_for_clients = |text: &&str| std::env::var("PRISM_API").is_ok_and(|set| set == *text);
    let given = given.filter(|text| mode != Mode::Worker || !is_for_clients(text));
    let text = given.unwrap_or(API);
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let address: Option<SocketAddr> = rest.trim_end_matches('/').parse().ok();
    let Some(address) = address.filter(|_| matches!(scheme, "" | "http" | "https")) else {
        let from = match is_for_clients(&text) {
            true => "PRISM_API, which for prismd is where to listen",
            false => "--api",
        };
        return Err(format!(
            "{from}: {text:?} is not an address: expected one such as 127.0.0.1:8008, 0.0.0.0:8008 or https://[::1]:8008"
        ));
    };
    let open = !address.ip().is_loopback();
    if open && scheme == "http" {
        return Err(format!(
            "--api: {address} is not a loopback address, and off loopback the API is served with TLS only: leave http:// out"
        ));
    }
    let taken =
        given.is_none() && mode == Mode::Dev && std::net::TcpListener::bind(address).is_err();
    let address = if taken {
        SocketAddr::new(address.ip(), 0)
    } else {
        address
    };
    Ok((address, open || scheme == "https"))
}

/// Where members come to.
pub(crate) fn serf(given: Option<&str>, mode: Mode) -> Result<Option<SocketAddr>, String> {
    let Some(text) = given else {
        return Ok(None);
    };
    if mode == Mode::Worker {
        return Err("--serf is for servers: a worker dials out and opens no port".to_owned());
    }
    let wrong = |_| {
        format!(
            "--serf: {text:?} is not an address: expected one such as 0.0.0.0:4200 or [::]:4200"
        )
    };
    text.parse().map(Some).map_err(wrong)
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
            "--role=worker needs --join: say where its server is, such as --join=first-node:4200"
                .to_owned(),
        ),
        (Mode::Dev | Mode::Bootstrap, false) => Err(
            "--join goes with neither `dev` nor --bootstrap: whoever joins a cluster does not begin one"
                .to_owned(),
        ),
        (Mode::Expect, _) if all.iter().any(|server| server == "mdns") => Err(
            "--join: servers that found a cluster together are named, and not looked for by mdns"
                .to_owned(),
        ),
        _ => match all.iter().find(|server| !has_port(server) && *server != "mdns") {
            Some(bad) => Err(format!(
                "--join: {bad:?} is not HOST:PORT, such as first-node:4200 or [fd00::1]:4200, nor mdns"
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
