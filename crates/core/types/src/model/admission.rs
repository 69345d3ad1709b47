//! The messages with which nodes and the leader keep model calls within their limits.
//!
//! A meter's totals are cumulative, so any message may be lost, repeated or reordered.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ModelSpend, NanoUsd, PriceOverrides};
use crate::{Id, Millis};

/// The most that a call can use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// `None` if the model has no price.
    pub cost: Option<NanoUsd>,
    /// Input and output tokens together.
    pub tokens: u64,
}

/// A call that is not in its meter's totals yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenCall {
    /// The call's number in its meter.
    pub number: u64,
    /// The most that it can use.
    pub reserved: Reservation,
    /// Whether it may be sent. Otherwise it still waits for the leader's answer.
    pub is_admitted: bool,
}

/// The state of one run's meter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeterSnapshot {
    /// The meter.
    pub meter: Id,
    /// The job or instance that it belongs to.
    pub owner: Id,
    /// The totals of its finished calls.
    pub spent: ModelSpend,
    /// The highest number of any call so far. A call up to it that is not in `open` has finished.
    pub last_call: u64,
    /// The unfinished calls.
    pub open: Vec<OpenCall>,
    /// Whether the run has ended, so that the totals will not change.
    pub is_final: bool,
}

/// The rules that a node applies to calls by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelTerms {
    /// Whether any limit applies, so that each call needs the leader's [`Admission`].
    pub is_limited: bool,
}

/// The leader's answer to a report of meters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UsageReceipt {
    /// The terms of each owner in the report that the leader knows on this node.
    pub terms: BTreeMap<Id, ModelTerms>,
    /// The operator's prices.
    pub prices: PriceOverrides,
    /// The final meters of the report whose totals are committed. The node stops reporting them.
    pub recorded: Vec<Id>,
}

/// Asks whether a call may be sent. Repeating an admitted request reserves nothing more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionRequest {
    /// The meter, whose open calls include this one.
    pub snapshot: MeterSnapshot,
    /// The call's number.
    pub number: u64,
    /// The model in the request.
    pub model: String,
    /// Whether the meter can read the usage of this endpoint.
    pub is_meterable: bool,
}

/// The leader's answer to an [`AdmissionRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// The call's maximum is reserved.
    Granted,
    /// Ask again after this time. The refusal applies if the node stops waiting.
    Later(Millis, CallRefusal),
    /// The call must not be sent.
    Refused(CallRefusal),
}

crate::named_enum! {
    /// Why a call is not sent.
    RefusalCause {
        /// A limit on cost or tokens is used up.
        BudgetSpent = "budget_spent",
        /// Calls in progress have reserved the rest of a limit.
        BudgetReserved = "budget_reserved",
        /// A rate limit is reached.
        RateLimited = "rate_limited",
        /// The model has no price, and a limit on cost applies.
        Unpriced = "unpriced",
        /// This or an earlier call cannot be metered, and a limit on cost or tokens applies.
        Unmetered = "unmetered",
        /// A limit may apply, but the node or the leader does not answer.
        Unavailable = "unavailable",
    }
}

/// The error that a program gets instead of the server's response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRefusal {
    /// Selects the HTTP status, and whether clients retry.
    pub cause: RefusalCause,
    /// Names the limit and one fix.
    pub message: String,
}
