//! Measures one tool's transfer rates and memory, and a worker's heartbeats.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::setup::Tool;
use crate::procs::{STARTUP_TRIM_WAIT, anonymous_kib};
use crate::shell::Shell;
use crate::stats::{ratio, round};

const COPY_TIMEOUT_SECONDS: &str = "8";
/// The exit code of `timeout`.
const TIMED_OUT: i32 = 124;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_BATCH: usize = 50;
const MIB: f64 = 1024.0 * 1024.0;

/// Returns rates in MiB/s. The rate of a copy that timed out is null.
pub fn rates(shell: &Shell, tool: &Tool, port_time: Duration) -> Result<Value> {
    let upload = copy_rate(shell, tool.upload)?;
    let download = match upload {
        Some(_) => copy_rate(shell, tool.download)?,
        None => None,
    };
    if download.is_some() {
        shell.time("cmp sent received >&2; rm received")?;
    }
    shell.time(tool.clean)?;
    Ok(json!({"upload": upload, "download": download, "port": port_rate(tool, port_time)?}))
}

fn copy_rate(shell: &Shell, line: &str) -> Result<Option<f64>> {
    let bytes = shell.home().join("sent").metadata()?.len();
    let start = Instant::now();
    let output = shell
        .command("timeout")?
        .args([COPY_TIMEOUT_SECONDS, "sh", "-c", line])
        .output()?;
    if output.status.code() == Some(TIMED_OUT) {
        return Ok(None);
    }
    ensure!(
        output.status.success(),
        "{line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(ratio(bytes as f64 / MIB, start.elapsed().as_secs_f64()))
}

fn port_rate(tool: &Tool, time: Duration) -> Result<f64> {
    let mut stream = start_downloads(tool, 1)?.remove(0);
    let (mut buffer, mut bytes, start) = (vec![0; 1 << 20], 0, Instant::now());
    while start.elapsed() < time {
        let length = stream.read(&mut buffer).context("the download stalled")?;
        ensure!(length > 0, "the forwarded connection closed");
        bytes += length;
    }
    Ok(round(bytes as f64 / MIB / start.elapsed().as_secs_f64()))
}

/// Opens connections, and waits until each has reached the source.
fn connect(tool: &Tool, count: usize) -> Result<Vec<TcpStream>> {
    let ports = Vec::from_iter(tool.ports.iter().copied().cycle().take(count));
    let mut streams = Vec::new();
    for batch in ports.chunks(CONNECT_BATCH) {
        let first = streams.len();
        for port in batch {
            streams.push(TcpStream::connect(("127.0.0.1", *port))?);
        }
        for stream in &mut streams[first..] {
            stream.set_read_timeout(Some(READ_TIMEOUT))?;
            stream
                .read_exact(&mut [0])
                .with_context(|| format!("no greeting after {first} connections"))?;
        }
    }
    Ok(streams)
}

/// Opens connections on which the source sends continuously.
pub fn start_downloads(tool: &Tool, count: usize) -> Result<Vec<TcpStream>> {
    let mut streams = connect(tool, count)?;
    for stream in &mut streams {
        stream.write_all(b"+")?;
    }
    Ok(streams)
}

/// Opens idle streams. Also returns the growth of anonymous memory per stream, in KiB by role.
pub fn open_idle(tool: &Tool, count: usize) -> Result<(Vec<TcpStream>, Value)> {
    let anonymous = |pids: &[u32]| pids.iter().copied().map(anonymous_kib).sum::<u64>();
    std::thread::sleep(STARTUP_TRIM_WAIT);
    // The first stream of each process has one-time costs.
    drop(connect(tool, tool.ports.len())?);
    let before = Vec::from_iter(tool.processes.iter().map(|(_, pids)| anonymous(pids)));
    let streams = connect(tool, count)?;
    let (mut memory, mut total) = (json!({}), 0.0);
    for ((role, pids), before) in tool.processes.iter().zip(before) {
        let growth = anonymous(pids).saturating_sub(before) as f64 / count as f64;
        memory[*role] = json!(round(growth));
        total += growth;
    }
    memory["total"] = json!(round(total));
    Ok((streams, memory))
}

/// The longest time between the worker's next heartbeats, in milliseconds by the server's clock.
pub fn longest_heartbeat_gap(shell: &Shell, gaps: usize) -> Result<Option<u64>> {
    let (mut times, start) = (Vec::new(), Instant::now());
    while times.len() <= gaps {
        ensure!(
            start.elapsed() < READ_TIMEOUT,
            "the worker's heartbeats stopped"
        );
        let output = shell
            .command("prismctl")?
            .args(["node", "info", "worker", "-o", "json"])
            .output()?;
        let node: Value = serde_json::from_slice(&output.stdout)?;
        times.extend(node["last_heartbeat"].as_u64());
        times.dedup();
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(times
        .windows(2)
        .map(|pair| pair[1].saturating_sub(pair[0]))
        .max())
}
