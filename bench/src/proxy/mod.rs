//! `proxy`: a published port and routes with and without TLS compared with HAProxy, and traffic between two services compared with Docker's bridge.
//!
//! Every side runs `wrk` against the same nginx configuration behind a veth, without CPU limits. The sides take turns, and each
//! figure is a median. All traffic stays in private network namespaces. Without root or a needed program, `skipped` has the reason.

mod setup;
mod wrk;

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::Shell;
use crate::stats::{median, ratio};
use ClientPlace::{Docker, Host, Stack};
use wrk::LoadPattern::{self, Bulk, Close, KeepAlive};

/// The place where `wrk` runs.
#[derive(Clone, Copy, Debug)]
enum ClientPlace {
    Host,
    Stack,
    Docker,
}

/// The name, client, origin and load of a measurement.
type MeasuredSide = (&'static str, ClientPlace, &'static str, LoadPattern);

/// Sides that are compared are adjacent, so that they see the same background load.
const SIDES: [MeasuredSide; 14] = [
    ("direct", Host, "http://10.99.0.2:8000", KeepAlive),
    ("port", Host, "http://127.0.0.1:8001", KeepAlive),
    ("haproxy_tcp", Host, "http://127.0.0.1:9001", KeepAlive),
    ("direct_close", Host, "http://10.99.0.2:8000", Close),
    ("port_close", Host, "http://127.0.0.1:8001", Close),
    ("haproxy_tcp_close", Host, "http://127.0.0.1:9001", Close),
    ("route", Host, "http://127.0.0.1:8002", KeepAlive),
    ("haproxy_http", Host, "http://127.0.0.1:9002", KeepAlive),
    ("route_https", Host, "https://127.0.0.1:8003", KeepAlive),
    ("haproxy_https", Host, "https://127.0.0.1:9003", KeepAlive),
    ("service", Stack, "http://web:8000", KeepAlive),
    ("bridge", Docker, "http://web:8000", KeepAlive),
    ("service_bulk", Stack, "http://web:8000", Bulk),
    ("bridge_bulk", Docker, "http://web:8000", Bulk),
];

/// Pairs of a Prism side and its peer. A ratio above 1 means that Prism is faster.
const RATIOS: [(&str, &str); 6] = [
    ("port", "haproxy_tcp"),
    ("port_close", "haproxy_tcp_close"),
    ("route", "haproxy_http"),
    ("route_https", "haproxy_https"),
    ("service", "bridge"),
    ("service_bulk", "bridge_bulk"),
];

pub fn run(scale: Scale) -> Result<Value> {
    let mut shell = Shell::new()?;
    if let Some(reason) = setup::missing_requirement(&shell) {
        eprintln!("skipping proxy: {reason}");
        return Ok(json!({"quick": scale.quick, "skipped": reason}));
    }
    shell.isolate_network()?;
    setup::write_files(&shell)?;
    let docker = setup::start_docker(&shell).context("cannot start the Docker containers")?;
    setup::start_haproxy(&mut shell).context("cannot start HAProxy")?;
    setup::start_prism(&mut shell).context("cannot start the stack")?;

    let samples = take_turns(&shell, &docker.host(), scale)?;
    let middle = |name: &str| median(samples[name].clone());
    let mut metrics = json!({"quick": scale.quick, "turns": samples});
    for (name, _, _, load) in SIDES {
        metrics[format!("{name}_{}", load.unit())] = json!(middle(name));
    }
    for (side, peer) in RATIOS {
        metrics[format!("{side}_ratio")] = json!(ratio(middle(side) as f64, middle(peer) as f64));
    }
    Ok(metrics)
}

fn take_turns(
    shell: &Shell,
    docker_host: &str,
    scale: Scale,
) -> Result<BTreeMap<&'static str, Vec<u64>>> {
    let mut samples: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    let mut order = SIDES;
    for turn in 1..=scale.pick(7, 1) {
        for side in order {
            let (name, _, _, load) = side;
            let rate = measure(shell, docker_host, side)
                .with_context(|| format!("cannot measure {name}"))?;
            eprintln!("turn {turn}: {name}_{} {rate}", load.unit());
            samples.entry(name).or_default().push(rate);
        }
        order.reverse();
    }
    Ok(samples)
}

fn measure(shell: &Shell, docker_host: &str, side: MeasuredSide) -> Result<u64> {
    let (_, client, target, load) = side;
    let (enter, site) = match client {
        Host => ("", "site"),
        Stack => ("prismctl workload exec bench-client --", "/site"),
        Docker => ("docker exec client", "/site"),
    };
    let line = format!("timeout 30 {enter} {}", load.command(site, target));
    let output = shell
        .command("sh")?
        .env("DOCKER_HOST", docker_host)
        .args(["-c", &line])
        .output()?;
    ensure!(
        output.status.success(),
        "`{line}` failed ({}): {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    load.rate(&String::from_utf8_lossy(&output.stdout))
}
