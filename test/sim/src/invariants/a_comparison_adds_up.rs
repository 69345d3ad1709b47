//! Invariant: a correct worker's reconciliation replies match its earlier summary, whatever happened to it in between.

use prism_protocol::resume::Mismatch;

use super::CheckResult;

/// Checks the leader's verdict on a worker's response.
pub fn settled(result: Result<(), Mismatch>) -> CheckResult {
    result.map_err(|why| format!("a correct response was refused: {why}"))
}
