//! The outside service of the agents: an HTTP server in the harness that records every request.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;

use super::EffectLog;

/// On the bridge, where no fault cuts it off.
pub const ADDRESS: &str = "10.73.0.254:7000";

#[derive(Debug)]
pub struct EffectService {
    listener: TcpListener,
    /// By agent name.
    pub logs: Mutex<BTreeMap<String, EffectLog>>,
}

impl EffectService {
    pub fn bind() -> Result<Self> {
        let listener = TcpListener::bind(ADDRESS)?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener,
            logs: Mutex::default(),
        })
    }

    pub fn serve_until(&self, is_done: impl Fn() -> bool) {
        while !is_done() {
            match self.listener.accept() {
                // The agent repeats a request that fails.
                Ok((stream, _)) => drop(self.answer(&stream)),
                Err(_) => std::thread::sleep(Duration::from_millis(10)),
            }
        }
    }

    fn answer(&self, mut stream: &TcpStream) -> Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(reader.read_line(&mut head)? > 0, "incomplete request");
        }
        let path = head.split(' ').nth(1).unwrap_or_default();
        let body = self.record(path)?.to_string();
        let length = body.len();
        let response = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        Ok(stream.write_all(response.as_bytes())?)
    }

    /// Records `/AGENT/act/TURN/MESSAGE` or `/AGENT/confirm/TURN/RECEIPT`, and returns the receipt.
    fn record(&self, path: &str) -> Result<u64> {
        let words: Vec<&str> = path.split('/').collect();
        let &["", agent, action, turn, value] = words.as_slice() else {
            bail!("unknown path {path}");
        };
        let (turn, value): (u64, u64) = (turn.parse()?, value.parse()?);
        let mut logs = self.logs.lock();
        let log = logs.entry(agent.to_owned()).or_default();
        if action == "act" {
            return Ok(log.act(turn, value));
        }
        log.confirm(turn, value);
        Ok(value)
    }
}
