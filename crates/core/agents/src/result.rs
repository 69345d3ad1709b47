//! The results and errors of an agent's durable steps, and their JSON form.

use std::sync::Arc;

use prism_types::{Id, Reason, Rejection};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{MessageRecord, Payload, Text};

/// The result of a step. It contains at most one payload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The payload is the whole result.
    #[serde(rename = "v")]
    Value(Payload),
    /// A received message.
    #[serde(rename = "m")]
    Message(Arc<MessageRecord>),
    /// The result of `get`, `set` or `watch`.
    #[serde(rename = "k")]
    Key(Box<KeyResult>),
    /// The outcome of an approval.
    #[serde(rename = "a")]
    Approval(Box<ApprovalAnswer>),
}

/// A shared key after a read or write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyResult {
    /// False if `if_version` did not match.
    pub ok: bool,
    /// The current version; 0 if the key is absent.
    pub version: u64,
    /// The current value.
    pub value: Option<Payload>,
}

prism_types::named_enum! {
    /// How an approval ended.
    ApprovalOutcome {
        /// Someone approved.
        Approved = "approved",
        /// Someone refused.
        Denied = "denied",
        /// The deadline passed, or the agent finished.
        Expired = "expired",
    }
}

/// The outcome of an approval, and who gave it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalAnswer {
    /// The approval.
    pub id: Id,
    /// The outcome.
    pub outcome: ApprovalOutcome,
    /// Who answered.
    pub by: Option<Text>,
    /// Their comment.
    pub comment: Option<Text>,
}

/// Why a step failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepError {
    /// [`Reason::StepFailed`] if a program reported the error.
    pub code: Reason,
    /// The explanation.
    pub message: Text,
    /// The program's name for the type of error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Text>,
    /// The encrypted message, if `message` had a secret masked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed: Option<Text>,
}

impl StepError {
    /// Creates an error, truncating a long message.
    pub fn new(code: Reason, message: &str) -> Self {
        Self {
            code,
            message: crate::name::truncate(message),
            kind: None,
            sealed: None,
        }
    }

    /// Sets the type of error, truncating a long name.
    #[must_use]
    pub fn with_kind(mut self, kind: Option<&str>) -> Self {
        self.kind = kind.map(crate::name::truncate);
        self
    }
}

impl From<Rejection> for StepError {
    fn from(rejection: Rejection) -> Self {
        Self::new(rejection.reason, &rejection.message)
    }
}

impl StepResult {
    /// The payload whose text [`Self::to_json`] needs.
    pub fn payload(&self) -> Option<&Payload> {
        match self {
            Self::Value(value) => Some(value),
            Self::Message(message) => Some(&message.body),
            Self::Key(key) => key.value.as_ref(),
            Self::Approval(_) => None,
        }
    }

    /// The result as programs see it. `payload` is the text of [`Self::payload`], or `null`.
    pub fn to_json(&self, payload: &str) -> String {
        let with_payload = |object: Value, field: &str| {
            let mut text = object.to_string();
            text.pop();
            format!("{text},\"{field}\":{payload}}}")
        };
        match self {
            Self::Value(_) => payload.to_owned(),
            Self::Message(message) => {
                let mut object = json!({"id": message.id.to_string(), "from": message.from, "subject": message.subject});
                if let Some(call) = message.call {
                    object["call"] = json!(call);
                }
                if message.task.is_some() {
                    object["task"] = json!(true);
                }
                with_payload(object, "body")
            }
            Self::Key(key) => with_payload(json!({"ok": key.ok, "version": key.version}), "value"),
            Self::Approval(answer) => json!(answer).to_string(),
        }
    }

    pub(crate) fn inline(value: &Value) -> Self {
        Self::Value(Payload::Inline(value.to_string().into()))
    }
}
