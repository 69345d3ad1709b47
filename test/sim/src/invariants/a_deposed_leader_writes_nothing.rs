//! Invariant: once a fence is granted, no write under an older fence takes effect.

use prism_types::Fence;

use super::CheckResult;

/// Tracks the latest fence granted through the log.
#[derive(Debug, Default)]
pub struct Fences(u64);

impl Fences {
    /// Records a grant, which must be the next fence in sequence.
    pub fn record_grant(&mut self, fence: Fence) -> CheckResult {
        self.0 += 1;
        match fence.0 == self.0 {
            true => Ok(()),
            false => Err(format!(
                "fence {} is granted after fence {}",
                fence.0,
                self.0 - 1
            )),
        }
    }

    /// Checks that an applied write carried the latest fence.
    pub fn check_write(&self, fence: Fence) -> CheckResult {
        match fence.0 == self.0 {
            true => Ok(()),
            false => Err(format!(
                "a write under fence {} was carried out, and the latest granted is {}",
                fence.0, self.0
            )),
        }
    }
}
