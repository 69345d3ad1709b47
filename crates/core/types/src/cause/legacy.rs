//! Derives the cause of a rejection that arrived in postcard, which has no `cause` field. The
//! phrases here are what released nodes send, so they must never be reworded.

use crate::{FailureCause, Rejection};

impl Rejection {
    /// Fills in a missing cause from the message. Call it once, after decoding a rejection from a
    /// protocol version without named fields.
    pub fn infer_legacy_cause(&mut self) {
        self.cause = self.cause.or_else(|| cause_of(&self.message));
    }
}

fn cause_of(message: &str) -> Option<FailureCause> {
    if message.starts_with("there is no namespace") {
        Some(FailureCause::NamespaceMissing)
    } else if message.starts_with("quota of namespace") {
        Some(FailureCause::QuotaExceeded)
    } else if message.contains(": cannot open it") && message.contains("; nothing was loaded") {
        Some(FailureCause::ImageUnreadable)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reason;

    #[test]
    fn released_messages_gain_their_causes() {
        for (message, cause) in [
            (
                "there is no namespace \"a\"",
                Some(FailureCause::NamespaceMissing),
            ),
            (
                "quota of namespace a: sandboxes 1 of 1 in use",
                Some(FailureCause::QuotaExceeded),
            ),
            (
                "/a.tar: cannot open it: Permission denied; nothing was loaded",
                Some(FailureCause::ImageUnreadable),
            ),
            ("there is no job a", None),
        ] {
            let mut rejection = Rejection::new(Reason::Invalid, message);
            rejection.infer_legacy_cause();
            assert_eq!(rejection.cause, cause, "{message}");
        }
    }

    #[test]
    fn an_explicit_cause_overrides_the_message() {
        let mut rejection = Rejection::new(Reason::Invalid, "there is no namespace")
            .with_cause(FailureCause::NodePolicy);
        rejection.infer_legacy_cause();
        assert_eq!(rejection.cause, Some(FailureCause::NodePolicy));
    }
}
