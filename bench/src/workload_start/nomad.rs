//! Runs services on a Nomad development agent, which keeps its state in memory.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::shell::Shell;
use crate::workloads::COMMAND;

/// The agent's default address. It is always free in the benchmark's network namespace.
const ADDRESS: &str = "127.0.0.1:4646";
const TOOLS: &str = "/opt/prism-test/tools/bin";
const TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_MAX: u64 = 1 << 20;

/// An agent that runs until its shell is dropped.
pub struct NomadAgent {
    pub version: Value,
}

impl NomadAgent {
    /// Finds the `nomad` program.
    pub fn find() -> Result<PathBuf, String> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path)
            .chain([PathBuf::from(TOOLS)])
            .find_map(|dir| {
                dir.join("nomad")
                    .canonicalize()
                    .ok()
                    .filter(|file| file.is_file())
            })
            .ok_or_else(|| format!("nomad is not on PATH or in {TOOLS}"))
    }

    /// Moves the caller to a network namespace that has only loopback, and starts the agent there.
    pub fn start(shell: &mut Shell, program: &Path) -> Result<Self> {
        shell.isolate_network()?;
        std::os::unix::fs::symlink(program, shell.home().join("nomad"))?;
        std::fs::write(shell.home().join("nomad.hcl"), include_str!("nomad.hcl"))?;
        shell.daemon(
            "env TMPDIR=\"$HOME\" ./nomad agent -dev -config nomad.hcl -data-dir ~/nomad-data",
            &format!("curl -f {ADDRESS}/v1/agent/health"),
        )?;
        let mut node = wait_for_first("nodes", |node| {
            node["Status"] == "ready" && node["Drivers"]["raw_exec"]["Healthy"] == true
        })?;
        Ok(Self {
            version: node["Version"].take(),
        })
    }

    /// Returns the time from submitting a `raw_exec` service until the server reports it as running. Then stops it.
    pub fn time_start(&self, name: &str) -> Result<Duration> {
        let config = json!({"command": COMMAND[0], "args": &COMMAND[1..]});
        let task = json!({"Name": "main", "Driver": "raw_exec", "Config": config});
        let group = json!({"Name": "main", "Tasks": [task]});
        let job = json!({"Job": {"ID": name, "Type": "service", "TaskGroups": [group]}});
        let allocations = format!("job/{name}/allocations");
        let began = Instant::now();
        request("PUT", "jobs", &job.to_string())?;
        let allocation = wait_for_first(&allocations, |a| a["ClientStatus"] != "pending")?;
        let took = began.elapsed();
        request("DELETE", &format!("job/{name}"), "")?;
        ensure!(
            allocation["ClientStatus"] == "running",
            "Nomad did not start the task: {allocation}"
        );
        wait_for_first(&allocations, |a| a["ClientStatus"] == "complete")?;
        Ok(took)
    }
}

/// Follows a list with blocking queries until its first item meets the condition.
fn wait_for_first(path: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
    let began = Instant::now();
    let (mut list, mut index) = (Value::Null, 0);
    while began.elapsed() < TIMEOUT {
        (list, index) = request("GET", &format!("{path}?index={index}&wait=1s"), "")?;
        if let Some(item) = list.get(0).filter(|item| condition(item)) {
            return Ok(item.clone());
        }
        // A query of an empty table does not block.
        std::thread::sleep(Duration::from_millis(1));
    }
    bail!("timed out waiting for Nomad's /v1/{path}: {list}")
}

/// Returns the body and the index for the next blocking query. HTTP/1.0 rules out a chunked response.
fn request(method: &str, path: &str, body: &str) -> Result<(Value, u64)> {
    let mut stream = TcpStream::connect(ADDRESS).context("cannot connect to Nomad")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let length = body.len();
    let message = format!("{method} /v1/{path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(message.as_bytes())?;
    let mut response = String::new();
    stream.take(RESPONSE_MAX).read_to_string(&mut response)?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .filter(|(head, _)| head.split(' ').nth(1) == Some("200"))
        .with_context(|| format!("Nomad refused {method} /v1/{path}: {response}"))?;
    let index = head
        .lines()
        .find_map(|line| line.strip_prefix("X-Nomad-Index: ")?.parse::<u64>().ok());
    Ok((serde_json::from_str(body)?, index.unwrap_or(0)))
}
