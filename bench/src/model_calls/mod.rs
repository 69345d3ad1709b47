//! `model-calls`: what the meter adds to the first token, beside LiteLLM's proxy, and the memory of open streams.
//!
//! One client in a sandbox alternates between a port that the relay only forwards, a metered port of the same server,
//! and LiteLLM in front of that server.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::shell::Shell;
use crate::stats::{ratio, round};
use crate::{Scale, procs};

const LITELLM: &str = "/opt/prism-test/litellm/bin/litellm";
const DIRECT_PORT: u16 = 8401;
const METERED_PORT: u16 = 8402;
const LITELLM_PORT: u16 = 8403;

pub fn run(scale: Scale) -> Result<Value> {
    if !rustix::process::geteuid().is_root() {
        return Ok(json!({"skipped": "needs root, for a network namespace"}));
    }
    procs::raise_open_file_limit()?;
    let (samples, streams) = (scale.pick(300, 3), scale.pick(1_000, 20));
    let mut shell = Shell::new()?;
    let daemon = start_servers(&mut shell)?;
    let mut ports = vec![DIRECT_PORT, METERED_PORT];
    if Path::new(LITELLM).exists() {
        start_litellm(&mut shell)?;
        ports.push(LITELLM_PORT);
    }
    create_sandbox(&shell, "plain", "")?;
    create_sandbox(&shell, "limited", "--max-model-usd 1000")?;
    let plain = first_token_ms(&shell, "plain", samples, &ports)?;
    let limited = first_token_ms(&shell, "limited", samples, &ports[..2])?;
    let (added, litellm) = (plain[1] - plain[0], plain.get(2).map(|it| it - plain[0]));
    Ok(json!({
        "quick": scale.quick,
        "samples": samples,
        "direct_p50_ms": round(plain[0]),
        "added_ms": round(added),
        "added_with_limit_ms": round(limited[1] - limited[0]),
        "litellm_added_ms": litellm.map(round),
        "ratio": litellm.and_then(|litellm| ratio(added, litellm)),
        "streams": streams,
        "kib_per_stream": round(stream_memory_kib(&shell, daemon, streams)?),
    }))
}

/// Returns the PID of `prismd`.
fn start_servers(shell: &mut Shell) -> Result<u32> {
    shell.isolate_network()?;
    fs::write(
        shell.home().join("model_server.py"),
        include_str!("model_server.py"),
    )?;
    fs::write(
        shell.home().join("stream_client.py"),
        include_str!("stream_client.py"),
    )?;
    shell.daemon(
        &format!("python3 model_server.py {DIRECT_PORT} {METERED_PORT}"),
        "grep -q 'model server is ready' log",
    )?;
    shell.daemon(
        "prismd dev --data-dir $PWD/node --api 127.0.0.1:0 --pressure-threshold 1",
        "grep -q 'prismd is ready' log && prismctl node ls | grep -q HEALTHY",
    )?;
    shell.last_pid()
}

fn start_litellm(shell: &mut Shell) -> Result<()> {
    let server = format!("http://127.0.0.1:{DIRECT_PORT}/v1");
    let model = json!({"model": "openai/gpt-4o", "api_base": server, "api_key": "none"});
    let config = json!({
        "model_list": [{"model_name": "gpt-4o", "litellm_params": model}],
        "general_settings": {"master_key": "sk-benchmark-0123456789"},
    });
    fs::write(shell.home().join("litellm.yaml"), config.to_string())?;
    shell.daemon(
        &format!(
            "env LITELLM_LOCAL_MODEL_COST_MAP=True {LITELLM} --config litellm.yaml --host 127.0.0.1 --port {LITELLM_PORT}"
        ),
        // It takes longer to start than the other daemons.
        "sleep 0.3; grep -q 'Uvicorn running' log",
    )
}

fn create_sandbox(shell: &Shell, name: &str, flags: &str) -> Result<()> {
    let host = "host.prism.internal";
    let script = format!(
        "prismctl sandbox create --name {name} --memory 512Mi --network {host}:{DIRECT_PORT},{host}:{LITELLM_PORT} \
            --model-api openai=http://{host}:{METERED_PORT}/v1 {flags}
        prismctl sandbox exec -i {name} -- sh -c 'cat > stream_client.py' < stream_client.py"
    );
    shell.time(&script).map(drop)
}

/// The median of each port.
fn first_token_ms(shell: &Shell, sandbox: &str, samples: u32, ports: &[u16]) -> Result<Vec<f64>> {
    let list = Vec::from_iter(ports.iter().map(u16::to_string)).join(" ");
    shell.time(&format!(
        "prismctl sandbox exec {sandbox} -- python3 stream_client.py time {samples} {list} > times"
    ))?;
    let times: Vec<f64> = serde_json::from_slice(&fs::read(shell.home().join("times"))?)?;
    ensure!(times.len() == ports.len(), "the client printed {times:?}");
    Ok(times)
}

/// The growth of the relays' and the daemon's anonymous memory, for each open stream.
fn stream_memory_kib(shell: &Shell, daemon: u32, streams: u32) -> Result<f64> {
    let is_relay = |pid: &u32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.ends_with(b"\0network-relay\0")
    };
    let mut pids = procs::of_node(&shell.home().join("node"));
    pids.retain(is_relay);
    pids.first().context("the node has no relay")?;
    pids.push(daemon);
    let used = || pids.iter().copied().map(procs::anonymous_kib).sum::<u64>();
    let before = used();
    shell.time(&format!(
        "prismctl sandbox exec plain -- sh -c 'python3 stream_client.py hold {streams} {METERED_PORT} > errors 2>&1 &
            for _ in $(seq 1200); do test -e open && exit; sleep 0.1; done; cat errors >&2; false'"
    ))?;
    Ok(used().saturating_sub(before) as f64 / f64::from(streams))
}
