//! Fetches the OpenAPI document from a short-lived `prismd dev` on loopback. The server gets its
//! own home and data directory, so the user's contexts are not touched.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Stops the server when dropped.
struct DevServer(Child);

/// Returns the document that the `prismd` in `binaries` serves.
pub fn fetch(binaries: &Path) -> Result<Value> {
    let home = tempfile::tempdir()?;
    let log_path = home.path().join("log");
    let log = File::create(&log_path)?;
    let directories = [
        "HOME",
        "XDG_CONFIG_HOME",
        "XDG_STATE_HOME",
        "XDG_RUNTIME_DIR",
    ];
    let mut server = Command::new(binaries.join("prismd"))
        .args(["dev", "--api=127.0.0.1:0", "--data-dir"])
        .arg(home.path().join("data"))
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .envs(directories.map(|name| (name, home.path())))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .map(DevServer)
        .with_context(|| format!("starting prismd in {}", binaries.display()))?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let running = server.is_running();
        let output = fs::read_to_string(&log_path)?;
        ensure!(
            running && Instant::now() < deadline,
            "`prismd dev` did not start:\n{output}"
        );
        if let Some(port) = announced_port(&output) {
            return download(port).context("fetching /openapi.json");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn announced_port(output: &str) -> Option<u16> {
    let (_, rest) = output.split_once("http://127.0.0.1:")?;
    rest.split_once(|c: char| !c.is_ascii_digit())?
        .0
        .parse()
        .ok()
}

fn download(port: u16) -> Result<Value> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // HTTP/1.0 rules out chunked encoding and keep-alive.
    write!(
        stream,
        "GET /openapi.json HTTP/1.0\r\nHost: 127.0.0.1:{port}\r\n\r\n"
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .context("incomplete response")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{response}");
    Ok(serde_json::from_str(body)?)
}

impl DevServer {
    fn is_running(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for DevServer {
    fn drop(&mut self) {
        // SIGTERM lets the server stop its supervisor, which would survive a SIGKILL.
        if self.is_running() {
            let kill = format!("kill -TERM {}", self.0.id());
            let _ = Command::new("sh").args(["-c", &kill]).status();
        }
        let deadline = Instant::now() + TIMEOUT;
        while self.is_running() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        // Both calls are harmless if the server has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
