//! Delays and reorders packets in user space, because some kernels lack `netem`. A node's link is detached from the bridge, and
//! `test/shim/delay.c` forwards its frames, delaying each independently.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prism_e2e::net::connect_machines;
use prism_e2e::{Running, TestEnv, until_within};
use rustix::process::Signal;

/// Timeout for the forwarder to start or stop.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The forwarder's statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct DelayStats {
    /// Number of frames forwarded.
    pub frames: u64,
    /// Number of frames that a later frame overtook.
    pub overtaken: u64,
}

/// An active delay on one node. Dropping it stops the forwarder, but does not reattach the node to the bridge.
#[derive(Debug)]
pub struct Delay {
    running: Running,
    port: usize,
}

impl Delay {
    /// Delays a bridge port's traffic in both directions, within the given range of milliseconds.
    ///
    /// # Errors
    /// Fails if the forwarder cannot be built or started, or a device cannot be configured.
    pub fn start(place: &TestEnv, port: usize, (min_ms, max_ms): (u64, u64)) -> Result<Self> {
        let program = place.path().join("delay");
        if !program.exists() {
            build(&program)?;
        }
        connect_machines(
            &[],
            &format!(
                "ip link set v{port} nomaster arp off
                 ip link add d{port} type veth peer name b{port}
                 ip link set d{port} arp off up
                 ip link set b{port} master br0 up"
            ),
        )?;
        let mut command = Command::new(&program);
        command
            .args([format!("v{port}"), format!("d{port}")])
            .args([min_ms.to_string(), max_ms.to_string()])
            .env("PLACE", place.path());
        let mut running = place.launch(command);
        until_within(TIMEOUT, "the delay to begin", || {
            (running.has_exited() || running.stdout().contains("ready")).then_some(())
        });
        let stderr = running.stderr();
        ensure!(
            !running.has_exited(),
            "the delay has ended by itself: {stderr}"
        );
        Ok(Self { running, port })
    }

    /// Stops the delay, reattaches the node and returns the statistics.
    ///
    /// # Errors
    /// Fails if the forwarder had already exited, or the node cannot be reattached.
    pub fn stop(self) -> Result<DelayStats> {
        let port = self.port;
        self.running.signal(Signal::TERM);
        let output = self.running.wait(TIMEOUT);
        connect_machines(
            &[],
            &format!("ip link set v{port} arp on master br0; ip link del d{port}"),
        )?;
        let (code, stderr) = (output.code, &output.stderr);
        ensure!(code == Some(0), "the delay ended with {code:?}: {stderr}");
        parse_stats(&output.stdout).with_context(|| format!("the delay said {:?}", output.stdout))
    }
}

fn build(program: &std::path::Path) -> Result<()> {
    let output = Command::new("cc")
        .args(["-O1", "-o"])
        .arg(program)
        .arg(TestEnv::repo("test/shim/delay.c"))
        .output()
        .context("starting cc")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cc: {stderr}");
    Ok(())
}

fn parse_stats(stdout: &str) -> Option<DelayStats> {
    let line = stdout.lines().find(|l| l.starts_with("delayed "))?;
    let words: Vec<&str> = line.split(' ').collect();
    let after = |name: &str| -> Option<u64> {
        let at = words.iter().position(|w| *w == name)?;
        words.get(at + 1)?.parse().ok()
    };
    Some(DelayStats {
        frames: after("delayed")?,
        overtaken: after("overtaken")?,
    })
}
