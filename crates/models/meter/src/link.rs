//! The messages between a run's meter and its node's hub, as lines of JSON on a Unix socket.
//!
//! The meter outlives the daemon, so it reconnects and starts again with [`ToHub::Hello`].

use prism_types::model::{
    CallBounds, CallContext, CallRefusal, MeterSnapshot, ModelCall, ModelPrice, ModelProvider,
    ModelSpend, Reservation,
};
use prism_types::{Id, Name, RunId};
use serde::{Deserialize, Serialize};

/// The longest line on the socket.
pub const LINE_BYTES_MAX: usize = 1 << 20;

/// Identifies the run that a meter belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeterIdentity {
    /// The meter. It is new for each relay process.
    pub meter: Id,
    /// The job or instance.
    pub owner: Id,
    /// The job, sandbox, workload or agent.
    pub work: Id,
    /// The namespace of the work.
    pub namespace: Name,
    /// The task or instance.
    pub run: RunId,
}

/// A message from a meter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToHub {
    /// The first message. The snapshot lists only admitted calls; the others are asked for again,
    /// under new numbers.
    Hello(MeterIdentity, MeterSnapshot),
    /// Asks whether a call may be sent. The hub answers once, which can take minutes under a limit.
    Begin(CallRequest),
    /// Ends a call, also one that was refused or is still waiting for its answer.
    End {
        /// The call's number.
        number: u64,
        /// The meter's totals, including this call.
        spent: ModelSpend,
        /// The record without bodies, or `None` if the program left before the call was sent,
        /// or if it is one of too many refusals.
        call: Option<Box<ModelCall>>,
    },
}

/// A call that is about to be sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRequest {
    /// The call's number. Numbers rise in the order of these messages.
    pub number: u64,
    /// The API's protocol.
    pub provider: ModelProvider,
    /// The model in the request.
    pub model: String,
    /// The most tokens that it can use.
    pub bounds: CallBounds,
    /// Whether the meter can read the usage of this endpoint.
    pub is_meterable: bool,
}

/// Precedes a [`CallDecision`] that the hub cannot give at once. Without it, the meter could not tell
/// a hub that holds a call under a new limit from a frozen one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallHeld {
    /// The call's number.
    pub held: u64,
}

/// The hub's answer to [`ToHub::Begin`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallDecision {
    /// The call's number.
    pub number: u64,
    /// Present if the call must not be sent.
    pub refusal: Option<CallRefusal>,
    /// The model's price.
    pub price: Option<ModelPrice>,
    /// The most that the call can use.
    pub reserved: Reservation,
    /// For an agent, the turn and step.
    pub context: CallContext,
    /// Whether any limit applies. If none does, the meter continues while the hub is away.
    pub is_limited: bool,
}
