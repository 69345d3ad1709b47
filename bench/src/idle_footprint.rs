//! `idle-footprint`: memory and CPU time of an idle `prismd` and its supervisor.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::Scale;
use crate::procs;
use crate::servers::bin_dir;
use crate::stats::round;

/// Time limit for the server to start or stop.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Delay after startup, so that only idle time is measured.
const SETTLE_DELAY: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub fn run(scale: Scale) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let mut server = start(dir.path(), &data)?;
    let time = scale.pick(Duration::from_secs(30), Duration::from_secs(1));
    let measured = wait_until_ready(&mut server, &data).map(|()| {
        std::thread::sleep(SETTLE_DELAY);
        measure(server.id(), &data, time)
    });
    let stopped = stop(&mut server);
    let mut metrics = measured.with_context(|| log(dir.path()))?;
    stopped?;
    metrics["quick"] = json!(scale.quick);
    Ok(metrics)
}

fn start(dir: &Path, data: &Path) -> Result<Child> {
    let prismd = bin_dir()?.join("prismd");
    ensure!(
        prismd.exists(),
        "there is no {}; build it with `cargo build --release`, or set PRISM_BIN_DIR",
        prismd.display()
    );
    let mut command = Command::new(&prismd);
    command
        .args(["--bootstrap", "--api=127.0.0.1:0", "--data-dir"])
        .arg(data)
        .env("HOME", dir)
        .env("XDG_CONFIG_HOME", dir.join("config"))
        .stdin(Stdio::null())
        .stdout(File::create(dir.join("out"))?)
        .stderr(File::create(dir.join("err"))?);
    command
        .spawn()
        .with_context(|| format!("{} does not start", prismd.display()))
}

/// Waits for the supervisor, which is the last component to start.
fn wait_until_ready(server: &mut Child, data: &Path) -> Result<()> {
    let start = Instant::now();
    while procs::of_node(data).is_empty() {
        if let Some(status) = server.try_wait()? {
            bail!("prismd ended with {status}");
        }
        ensure!(
            start.elapsed() < TIMEOUT,
            "prismd has no supervisor after {TIMEOUT:?}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn measure(server: u32, data: &Path, time: Duration) -> Value {
    let all_pids = || {
        let mut pids = procs::of_node(data);
        pids.push(server);
        pids
    };
    let ticks = |pids: &[u32]| pids.iter().map(|pid| procs::ticks(*pid)).sum::<u64>();
    let pids = all_pids();
    let (begin, before) = (Instant::now(), ticks(&pids));
    std::thread::sleep(time);
    let used =
        ticks(&pids).saturating_sub(before) as f64 / rustix::param::clock_ticks_per_second() as f64;
    let elapsed = begin.elapsed().as_secs_f64();
    let pids = all_pids();
    let total_mib = |kib_of: fn(u32) -> u64| {
        let kib: u64 = pids.iter().copied().map(kib_of).sum();
        round(kib as f64 / 1024.0)
    };
    json!({
        // Summed over processes, so shared pages are counted more than once.
        "rss_mib": total_mib(procs::rss_kib),
        // Each shared page is divided among all processes that map it, including other servers.
        "pss_mib": total_mib(|pid| procs::rollup_kib(pid, "Pss:")),
        // Heap, stacks and relocated data, which the kernel cannot reclaim without swap.
        "anonymous_mib": total_mib(procs::anonymous_kib),
        "cpu_percent": round(100.0 * used / elapsed),
        "processes": pids.len(),
        "seconds": round(elapsed),
    })
}

fn stop(server: &mut Child) -> Result<()> {
    let pid = i32::try_from(server.id()).ok().and_then(Pid::from_raw);
    if let (Some(pid), None) = (pid, server.try_wait()?) {
        kill_process(pid, Signal::TERM)?;
    }
    let start = Instant::now();
    while server.try_wait()?.is_none() {
        if start.elapsed() > TIMEOUT {
            server.kill()?;
            server.wait()?;
            bail!("prismd did not end within {TIMEOUT:?} and was killed");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn log(dir: &Path) -> String {
    let text = fs::read_to_string(dir.join("err")).unwrap_or_default();
    format!("prismd said: {text}")
}
