//! The record of one model call. Records stay in files on the node that made the call.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{ModelProvider, NanoUsd, TokenCounts};
use crate::{Id, Name, RunId, TimeMs};

crate::named_enum! {
    /// The kind of a call. The names are those of OpenTelemetry's `gen_ai.operation.name`.
    ModelOperation {
        /// Chat completions, responses or messages.
        Chat = "chat",
        /// Gemini's `generateContent`.
        GenerateContent = "generate_content",
        /// Completions of plain text.
        TextCompletion = "text_completion",
        /// Embeddings.
        Embeddings = "embeddings",
        /// An endpoint that may cost money, but that the meter cannot read.
        Other = "other",
    }
}

crate::named_enum! {
    /// Where the token counts of a call come from.
    CallMetering {
        /// The server reported them, or refused the call without using any.
        Reported = "reported",
        /// The call ended before the server reported them, so Prism estimates them.
        Estimated = "estimated",
        /// The reply could not be parsed.
        Unmetered = "unmetered",
        /// Prism did not send the call.
        Refused = "refused",
    }
}

/// Identifies a call, as `METER-NUMBER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CallId {
    /// The meter. Each run's relay has its own.
    pub meter: Id,
    /// The call's position among the meter's calls, from 1.
    pub number: u64,
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.meter, self.number)
    }
}

impl FromStr for CallId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(meter, number): (&str, &str)| {
            Some(Self {
                meter: meter.parse().ok()?,
                number: number.parse().ok()?,
            })
        };
        let id = text.rsplit_once('-').and_then(parse);
        id.ok_or("expected the ID of a model call, as `prismctl calls` shows it")
    }
}

/// The turn and step in which an agent made a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallContext {
    /// The open turn, from 1.
    pub turn: Option<u64>,
    /// The name of the open step, if it is known.
    pub step: Option<String>,
    /// The span to which the call's span belongs, as a W3C `traceparent`.
    pub parent_span: Option<String>,
}

/// The decoded and masked bodies of a call. A long one lacks its middle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallBodies {
    /// The request.
    pub request: String,
    /// The response.
    pub response: String,
    /// Whether a part of either is missing.
    pub is_truncated: bool,
}

/// A finished call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelCall {
    /// Unique ID.
    pub id: CallId,
    /// The namespace of the work.
    pub namespace: Name,
    /// The job, sandbox, workload or agent.
    pub work: Id,
    /// The task or instance.
    pub run: RunId,
    /// When the request arrived, by the node's clock.
    pub started: TimeMs,
    /// The API's protocol.
    pub provider: ModelProvider,
    /// The server, as `HOST:PORT`.
    pub server: String,
    /// The kind of request.
    pub operation: ModelOperation,
    /// The model in the request, or empty if it names none.
    pub model: String,
    /// The model in the response.
    pub response_model: Option<String>,
    /// The HTTP status that the program got, or `None` if it got no response.
    pub status: Option<u16>,
    /// Whether the response was a stream.
    pub is_stream: bool,
    /// Where `tokens` comes from.
    pub metering: CallMetering,
    /// The tokens that the call used.
    pub tokens: TokenCounts,
    /// `None` if the model has no price, or the call is unmetered.
    pub cost: Option<NanoUsd>,
    /// Microseconds from sending the request to the end of the response.
    pub latency_us: u64,
    /// Microseconds from sending the request to the first output of a stream.
    pub first_token_us: Option<u64>,
    /// Why the call was refused, estimated or unmetered, or why it failed.
    pub message: Option<String>,
    /// For an agent, the turn and step.
    #[serde(default)]
    pub context: CallContext,
    /// Present if the spec asks for bodies, and the query does too.
    #[serde(default)]
    pub bodies: Option<Box<CallBodies>>,
}

/// Selects a node's records. The result has the newest first, ordered by `started` and then `id`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallQuery {
    /// Only these namespaces.
    pub namespaces: Option<Vec<Name>>,
    /// Only this job, sandbox, workload or agent.
    pub work: Option<Id>,
    /// Only this call, with its bodies.
    pub id: Option<CallId>,
    /// Only this turn.
    pub turn: Option<u64>,
    /// Only this model.
    pub model: Option<String>,
    /// Only calls that started at or after this time.
    pub since: Option<TimeMs>,
    /// Only calls that precede this one in time. It is the cursor of a list.
    pub before: Option<(TimeMs, CallId)>,
    /// The most records to return.
    pub limit: u32,
}

/// A node's answer to a [`CallQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CallList {
    /// The records, newest first.
    pub calls: Vec<ModelCall>,
    /// Set if retention has deleted records of the query's `work`. No deleted call started later.
    pub deleted_until: Option<TimeMs>,
}
