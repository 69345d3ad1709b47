//! Invariant: running tasks never exceed a node's capacity. Tasks that are being stopped are excluded.

use prism_types::{Resources, TaskRef};

use super::CheckResult;

/// Checks, when a run starts, that all running tasks fit the node's capacity.
pub fn check_start<'a>(
    capacity: &Resources,
    running: impl Iterator<Item = (&'a TaskRef, &'a Resources)> + Clone,
) -> CheckResult {
    let sum = running
        .clone()
        .fold(Resources::default(), |sum, (_, r)| sum.plus(r, 1));
    if sum.fits(capacity) {
        return Ok(());
    }
    let all = running.map(|(t, r)| format!("{}/{}/{} with {}", t.job, t.index, t.attempt, r.cpu.0));
    Err(format!(
        "{} millicores and {} MiB run on a node of {} and {}: {}",
        sum.cpu.0,
        sum.memory.0 >> 20,
        capacity.cpu.0,
        capacity.memory.0 >> 20,
        all.collect::<Vec<_>>().join(", ")
    ))
}
