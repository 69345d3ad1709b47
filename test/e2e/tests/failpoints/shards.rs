//! A flat directory of agent data, which the first pass of collection moves into shards.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

const OBJECTS: u32 = 5000;
/// The first pass begins 30 seconds after the server starts.
const PASS_TIMEOUT: Duration = Duration::from_secs(120);

/// Each object's path before and after its move.
fn paths(data: &Path) -> impl Iterator<Item = [PathBuf; 2]> {
    let dir = data.join("worker/agent-data/default");
    (0..OBJECTS).map(move |number| {
        let name = format!("{:02x}{number:062x}", number % 256);
        [
            dir.join(&name),
            dir.join("shards").join(&name[..2]).join(&name),
        ]
    })
}

pub fn plant(data: &Path) -> Result<()> {
    fs::create_dir_all(data.join("worker/agent-data/default"))?;
    Ok(paths(data).try_for_each(|[flat, _]| fs::write(flat, ""))?)
}

/// Waits for an effect of the first pass.
pub fn await_pass(has_happened: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + PASS_TIMEOUT;
    while !has_happened() {
        ensure!(Instant::now() < deadline, "the pass had no such effect");
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}

/// Waits until every object is in its shard. Only the second pass removes them as garbage.
pub fn await_moved(data: &Path) -> Result<()> {
    await_pass(|| paths(data).all(|[flat, sharded]| sharded.exists() && !flat.exists()))
}
