//! Remembers how the pulls that outlast their request end, because the API keeps no record of them.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prism_types::TokenId;

const PULLS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PullOutcome {
    Running,
    Completed,
    /// With the cause.
    Failed(String),
    /// Another server or token started the pull, or this server has forgotten it.
    Unknown,
}

/// Empty until its pull has ended.
pub(super) type OutcomeSlot = Arc<OnceLock<PullOutcome>>;

/// The latest slow pulls with their token and image, newest first.
#[derive(Clone, Default)]
pub(super) struct SlowPulls(Arc<Mutex<VecDeque<(TokenId, String, OutcomeSlot)>>>);

impl SlowPulls {
    pub(super) fn add(&self, token: TokenId, image: &str) -> OutcomeSlot {
        let (slot, mut all) = (OutcomeSlot::default(), self.0.lock());
        all.push_front((token, image.to_owned(), slot.clone()));
        all.truncate(PULLS_MAX);
        slot
    }

    /// The outcome of the token's latest slow pull of the image.
    pub(super) fn outcome(&self, token: TokenId, image: &str) -> PullOutcome {
        let all = self.0.lock();
        match all.iter().find(|it| it.0 == token && it.1 == image) {
            Some((.., slot)) => slot.get().cloned().unwrap_or(PullOutcome::Running),
            None => PullOutcome::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_reported_only_to_the_token_that_pulled() {
        let (pulls, own, other) = (SlowPulls::default(), TokenId::new(1, 1), TokenId::new(2, 2));
        let slot = pulls.add(own, "web");
        assert_eq!(pulls.outcome(own, "web"), PullOutcome::Running);
        let failure = slot.get_or_init(|| PullOutcome::Failed("disk full".to_owned()));
        assert_eq!(pulls.outcome(own, "web"), *failure);
        assert_eq!(pulls.outcome(other, "web"), PullOutcome::Unknown);
    }

    #[test]
    fn a_repeated_pull_does_not_get_the_outcome_of_the_first() {
        let (pulls, token) = (SlowPulls::default(), TokenId::new(1, 1));
        let first = pulls.add(token, "web");
        pulls.add(token, "web");
        first.get_or_init(|| PullOutcome::Completed);
        assert_eq!(pulls.outcome(token, "web"), PullOutcome::Running);
    }
}
