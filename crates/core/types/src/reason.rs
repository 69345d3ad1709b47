//! Request errors: a stable reason, a message and whether the request was applied.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{FailureCause, Millis};

/// Stable reasons. Clients match on them; `as_code` gives the page that `prismctl explain` prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The request or file is invalid, or exceeds a limit, a quota or the capacity of every node.
    Invalid,
    /// The object does not exist.
    NotFound,
    /// The name or id is in use by a different object.
    Conflict,
    /// The object's current state does not allow the operation.
    WrongState,
    /// The idempotency key was already used for a different request.
    KeyReused,
    /// The token is missing or invalid.
    Unauthenticated,
    /// The token does not permit the operation.
    Forbidden,
    /// No node currently has the required capacity or properties.
    NoPlacement,
    /// A system limit is reached, such as a queue length, object count or body size.
    Overloaded,
    /// The node's memory or disk is under pressure.
    Pressure,
    /// The command ended with a non-zero status.
    ExitCode,
    /// The command was killed by a signal.
    Signal,
    /// The memory limit was hit.
    OutOfMemory,
    /// The time limit was hit.
    Timeout,
    /// The command, image or sandbox could not be started.
    StartFailed,
    /// The node or its supervisor was lost during the run.
    Lost,
    /// Cancelled on request.
    Cancelled,
    /// Stopped by the sweep's early-stopping rule.
    EarlyStopped,
    /// A job it depends on did not complete.
    DependencyFailed,
    /// More tasks failed than allowed.
    TooManyFailures,
    /// This server is not the leader, or the store lost its quorum.
    NotLeader,
    /// The sandbox's lifetime expired.
    Expired,
    /// The node lacks a requested capability.
    Unsupported,
    /// A bug or a failing disk.
    Internal,
    /// The disk limit was hit.
    DiskExceeded,
    /// The external certificate issuer is unreachable or rejected the request.
    Issuer,
    /// The agent's process has been replaced or is being stopped.
    Fenced,
    /// The same run is already executing a step with this name.
    StepInProgress,
    /// A recorded step was requested with different input.
    InputChanged,
    /// Agents would wait for each other.
    CircularCall,
    /// The recipient's mailbox is full.
    MailboxFull,
    /// The agent's journal is full. The agent must save a state checkpoint (a stash).
    JournalFull,
    /// Another limit on agents or shared keys is reached.
    LimitReached,
    /// An agent's value exceeds its size limit.
    TooLarge,
    /// An agent's program reported an error.
    StepFailed,
    /// The two runs of a task with `verify: 2` differ, or cannot be compared.
    VerificationFailed,
    /// An agent's program cancelled the step.
    StepCancelled,
    /// Adopting a fork would lose an actor's own work.
    AdoptionConflict,
}

impl Reason {
    /// Every reason with its stable code.
    pub const ALL: &[(Self, &'static str)] = &[
        (Self::Invalid, "PRISM-R001"),
        (Self::NotFound, "PRISM-R002"),
        (Self::Conflict, "PRISM-R003"),
        (Self::WrongState, "PRISM-R004"),
        (Self::KeyReused, "PRISM-R005"),
        (Self::Unauthenticated, "PRISM-A001"),
        (Self::Forbidden, "PRISM-A002"),
        (Self::NoPlacement, "PRISM-P001"),
        (Self::Overloaded, "PRISM-P002"),
        (Self::Pressure, "PRISM-P003"),
        (Self::ExitCode, "PRISM-T001"),
        (Self::Signal, "PRISM-T002"),
        (Self::OutOfMemory, "PRISM-T003"),
        (Self::Timeout, "PRISM-T004"),
        (Self::StartFailed, "PRISM-T005"),
        (Self::Lost, "PRISM-T006"),
        (Self::Cancelled, "PRISM-T007"),
        (Self::EarlyStopped, "PRISM-T008"),
        (Self::DependencyFailed, "PRISM-T009"),
        (Self::TooManyFailures, "PRISM-T010"),
        (Self::NotLeader, "PRISM-Q001"),
        (Self::Expired, "PRISM-T011"),
        (Self::Unsupported, "PRISM-N001"),
        (Self::DiskExceeded, "PRISM-T012"),
        (Self::Issuer, "PRISM-E002"),
        (Self::Fenced, "PRISM-G001"),
        (Self::StepInProgress, "PRISM-G002"),
        (Self::InputChanged, "PRISM-G003"),
        (Self::CircularCall, "PRISM-G004"),
        (Self::MailboxFull, "PRISM-G005"),
        (Self::JournalFull, "PRISM-G006"),
        (Self::LimitReached, "PRISM-G007"),
        (Self::TooLarge, "PRISM-G008"),
        (Self::StepFailed, "PRISM-G009"),
        (Self::StepCancelled, "PRISM-G010"),
        (Self::AdoptionConflict, "PRISM-G011"),
        (Self::VerificationFailed, "PRISM-T013"),
        (Self::Internal, "PRISM-I001"),
    ];

    /// The stable code, such as `PRISM-T003`.
    pub fn as_code(self) -> &'static str {
        Self::ALL
            .iter()
            .find(|(r, _)| *r == self)
            .map_or("PRISM-I001", |(_, code)| code)
    }

    /// The name that clients see, such as `out_of_memory`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::NotFound => "not_found",
            Self::Conflict => "conflict",
            Self::WrongState => "wrong_state",
            Self::KeyReused => "key_reused",
            Self::Unauthenticated => "unauthenticated",
            Self::Forbidden => "forbidden",
            Self::NoPlacement => "no_placement",
            Self::Overloaded => "overloaded",
            Self::Pressure => "pressure",
            Self::ExitCode => "exit_code",
            Self::Signal => "signal",
            Self::OutOfMemory => "out_of_memory",
            Self::Timeout => "timeout",
            Self::StartFailed => "start_failed",
            Self::Lost => "lost",
            Self::Cancelled => "cancelled",
            Self::EarlyStopped => "early_stopped",
            Self::DependencyFailed => "dependency_failed",
            Self::TooManyFailures => "too_many_failures",
            Self::NotLeader => "not_leader",
            Self::Expired => "expired",
            Self::Unsupported => "unsupported",
            Self::DiskExceeded => "disk_exceeded",
            Self::Issuer => "issuer",
            Self::Fenced => "fenced",
            Self::StepInProgress => "step_in_progress",
            Self::InputChanged => "input_changed",
            Self::CircularCall => "circular_call",
            Self::MailboxFull => "mailbox_full",
            Self::JournalFull => "journal_full",
            Self::LimitReached => "limit_reached",
            Self::TooLarge => "too_large",
            Self::StepFailed => "step_failed",
            Self::StepCancelled => "step_cancelled",
            Self::AdoptionConflict => "adoption_conflict",
            Self::VerificationFailed => "verification_failed",
            Self::Internal => "internal",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Whether a failed request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The request was applied.
    Applied,
    /// Nothing was changed.
    NotApplied,
    /// The request may have been applied. Retry it with the same idempotency key.
    Unknown,
}

/// An error response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The machine-readable reason.
    pub reason: Reason,
    /// More specific cause, if there is one.
    #[serde(default, with = "crate::named::only")]
    pub cause: Option<FailureCause>,
    /// Explains to the user what failed, why, and what to do next.
    pub message: String,
    /// Whether the same request may succeed later.
    pub retryable: bool,
    /// When to try again, if that is known.
    pub retry_after: Option<Millis>,
    /// Whether the request took effect.
    pub outcome: Outcome,
}

impl Rejection {
    /// A permanent rejection. The request was not applied.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            cause: None,
            message: message.into(),
            retryable: false,
            retry_after: None,
            outcome: Outcome::NotApplied,
        }
    }

    /// A transient rejection. The request was not applied and can be retried.
    pub fn retryable(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            retryable: true,
            ..Self::new(reason, message)
        }
    }

    /// A failure whose request may have been applied. It can be retried with the same idempotency key.
    pub fn unknown(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            outcome: Outcome::Unknown,
            ..Self::retryable(reason, message)
        }
    }

    /// Sets the specific cause.
    #[must_use]
    pub fn with_cause(mut self, cause: FailureCause) -> Self {
        self.cause = Some(cause);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_named_encoding_keeps_the_cause() {
        let sent =
            Rejection::new(Reason::Overloaded, "full").with_cause(FailureCause::QuotaExceeded);
        let bytes = crate::named::append(&sent, Vec::new()).unwrap();
        assert_eq!(crate::named::decode::<Rejection>(&bytes).unwrap(), sent);
    }

    #[test]
    fn every_reason_has_one_code() {
        let codes: std::collections::BTreeSet<_> = Reason::ALL.iter().map(|(_, c)| c).collect();
        assert_eq!(codes.len(), Reason::ALL.len());
        for (reason, code) in Reason::ALL {
            assert_eq!(reason.as_code(), *code);
        }
    }
}
