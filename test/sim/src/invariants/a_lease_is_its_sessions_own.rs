//! A node's lease is renewed only by the session that holds it.

use super::CheckResult;

/// Checks that a lease held by session `holder` is renewed by that same session.
pub fn check_renewal(holder: u64, renewer: u64) -> CheckResult {
    match holder == renewer {
        true => Ok(()),
        false => Err(format!(
            "the lease of session {holder} is renewed by a heartbeat of session {renewer}"
        )),
    }
}
