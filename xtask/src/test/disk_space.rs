//! Refuses to start end-to-end tests on a nearly full disk, where nodes would start no work and
//! tests would fail only after their timeouts.

use std::process::Command;

use anyhow::{Context, Result, ensure};

const GIB: u64 = 1 << 30;
/// An allowance for the tests' own files, which are mostly Docker images.
const TEST_FILES_BYTES: u64 = 5 * GIB;

/// Checks the file system of the temporary directory.
pub fn check() -> Result<()> {
    let dir = std::env::temp_dir();
    let mut stat = Command::new("stat");
    let output = stat.args(["-f", "-c", "%S %b %a"]).arg(&dir).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut numbers = text.split_whitespace().flat_map(str::parse::<u64>);
    let mut next = || numbers.next().context("cannot read the free disk space");
    let (block, total, free) = (next()?, next()?, next()?);
    let required = required_bytes(block * total);
    ensure!(
        block * free >= required,
        "{} has {} GiB free, but the end-to-end tests need {} GiB",
        dir.display(),
        block * free / GIB,
        required.div_ceil(GIB)
    );
    Ok(())
}

/// A node reports disk pressure when less than 5% and less than 10 GiB are free.
fn required_bytes(total: u64) -> u64 {
    (total / 20).min(10 * GIB) + TEST_FILES_BYTES
}

#[cfg(test)]
mod tests {
    use super::{GIB, required_bytes};

    #[test]
    fn the_requirement_follows_the_pressure_threshold() {
        assert_eq!(required_bytes(40 * GIB), 7 * GIB);
        assert_eq!(required_bytes(1000 * GIB), 15 * GIB);
    }
}
