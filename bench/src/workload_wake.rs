//! `workload-wake`: the time from a woken program's `listen` to the arrival of the request that woke it, compared with the
//! last release. The program measures it, so the time of its own start is left out.

use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use prism_api::routes;
use prism_client::Client;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::stats::{block_on, percentile_ms, ratio};
use crate::{Scale, release_pair, workloads};

const PROGRAM: &str = include_str!("workload_wake.py");
const WAIT_LIMIT: Duration = Duration::from_secs(90);
/// Each sample starts this much later than the previous one, so that they fall at different points between two polls.
const STAGGER_MS: u64 = 37;

/// A program that listens after `delay_ms`.
#[derive(Clone, Copy)]
struct WakeCase {
    name: &'static str,
    delay_ms: u64,
    has_health_check: bool,
}

const CASES: [WakeCase; 3] = [
    WakeCase {
        name: "fast",
        delay_ms: 100,
        has_health_check: false,
    },
    WakeCase {
        name: "slow",
        delay_ms: 3_000,
        has_health_check: false,
    },
    WakeCase {
        name: "checked",
        delay_ms: 1_000,
        has_health_check: true,
    },
];

pub fn run(scale: Scale) -> Result<Value> {
    let samples: u64 = scale.pick(7, 1);
    let mut metrics = json!({"quick": scale.quick, "samples": samples});
    for (side, programs) in release_pair::sides(&mut metrics)? {
        let measure = async |client: &Client| measure(client, samples).await;
        let times = block_on(release_pair::with_server(&programs, measure))?;
        for (case, mut times) in CASES.iter().zip(times) {
            metrics[case.name][format!("{side}_p50_ms")] = json!(percentile_ms(&mut times, 0.5));
            metrics[case.name][format!("{side}_max_ms")] = json!(percentile_ms(&mut times, 1.0));
        }
    }
    for case in CASES {
        let [current, released] =
            ["current_p50_ms", "released_p50_ms"].map(|key| metrics[case.name][key].as_f64());
        metrics[case.name]["ratio"] =
            json!(current.zip(released).and_then(|(new, old)| ratio(new, old)));
    }
    Ok(metrics)
}

/// Puts one workload for each sample to sleep, and then wakes them one at a time. Returns the times of each case.
async fn measure(client: &Client, samples: u64) -> Result<Vec<Vec<Duration>>> {
    let mut sleepers = Vec::new();
    for case in CASES {
        for sample in 0..samples {
            let name = format!("{}-{sample}", case.name);
            // The listener stays open until all ports are chosen, so that they differ.
            let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let port = free.local_addr()?.port();
            let spec = spec(&name, case, case.delay_ms + sample * STAGGER_MS, port);
            sleepers.push((name, port, spec, free));
        }
    }
    let sleepers = Vec::from_iter(
        sleepers
            .into_iter()
            .map(|(name, port, spec, _)| (name, port, spec)),
    );
    try_join_all(
        sleepers
            .iter()
            .map(|(name, _, spec)| put_to_sleep(client, name, spec)),
    )
    .await?;
    let mut times = Vec::new();
    for (name, port, _) in &sleepers {
        let time = tokio::time::timeout(WAIT_LIMIT, wake(*port)).await;
        times.push(time?.with_context(|| format!("cannot wake workload {name}"))?);
        workloads::remove(client, name).await?;
    }
    Ok(Vec::from_iter(
        times.chunks(samples as usize).map(<[_]>::to_vec),
    ))
}

fn spec(name: &str, case: WakeCase, delay_ms: u64, port: u16) -> Value {
    let delay = (delay_ms as f64 / 1e3).to_string();
    let mut spec = json!({
        "workload": name,
        "command": ["/usr/bin/python3", "-S", "-c", PROGRAM, delay],
        "resources": {"memory": "32Mi"},
        "publish": [format!("127.0.0.1:{port}:8000")],
        "scale": {"min": 0, "max": 1, "idle": "1s", "cooldown": "1s"},
        "update": {"min_healthy": "0s"},
    });
    if case.has_health_check {
        spec["health"] = json!({"http": "/", "port": 8000});
    }
    spec
}

async fn put_to_sleep(client: &Client, name: &str, spec: &Value) -> Result<()> {
    let began = Instant::now();
    client
        .call(routes::WorkloadApply.at(name).any_json(spec))
        .await?;
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let view = client.request(routes::WorkloadGet.at(name)).await?;
        let is_finished = |it: &Value| !it["finished"].is_null();
        let mut instances = view["instances"].as_array().into_iter().flatten();
        if view["asleep"] == true && instances.all(is_finished) {
            return Ok(());
        }
        ensure!(
            began.elapsed() < WAIT_LIMIT,
            "workload {name} did not scale to zero: {view}"
        );
    }
}

async fn wake(port: u16) -> Result<Duration> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let millis = response
        .split_once("\r\n\r\n")
        .and_then(|(_, body)| body.parse::<f64>().ok());
    let millis = millis.with_context(|| format!("unexpected response {response:?}"))?;
    Ok(Duration::from_secs_f64(millis / 1e3))
}
