//! Stores and loads JSON values, inline or as blobs.

use std::borrow::Cow;

use bytes::Bytes;
use futures::future::BoxFuture;
use prism_agents::limits::{INLINE_MAX, INLINE_RESULT_MAX, PAYLOAD_MAX};
use prism_agents::{MaskedPayload, Payload, StepError, StepResult};
use prism_api::agent::Json;
use prism_types::{AgentId, Name, Reason, Rejection};

use crate::sealing::CallSecrets;
use crate::service::{internal, invalid};
use crate::{AgentService, Result};

/// The JSON values of one namespace. Propose a stored value promptly, because unreferenced blobs are collected.
#[derive(Clone, Copy, Debug)]
pub struct PayloadStore<'a> {
    pub(crate) service: &'a AgentService,
    pub(crate) namespace: &'a Name,
    /// Set for a call of a hosted run. Its secrets are masked, and its own values unmasked. The ID
    /// is the agent's [family](prism_agents::AgentRecord::family), because a fork inherits values.
    pub(crate) run: Option<(AgentId, &'a CallSecrets)>,
}

impl PayloadStore<'_> {
    /// Makes a value durable, unless it is small enough to be inline.
    pub async fn store(self, value: &Json) -> Result<Payload> {
        self.store_within(value, INLINE_MAX).await
    }

    async fn store_within(self, value: &Json, inline_max: usize) -> Result<Payload> {
        check_size("a value", value.as_str().len() as u64, PAYLOAD_MAX)?;
        match (self.run, Box::pin(self.seal(value)).await?) {
            (Some((agent, _)), Some((line, masked))) => {
                let text = format!("{line}\n{masked}");
                check_size(
                    "a value with its secrets",
                    text.len() as u64,
                    2 * PAYLOAD_MAX,
                )?;
                Ok(Payload::Masked(Box::new(MaskedPayload {
                    agent,
                    size: masked.as_str().len() as u64,
                    text: self.store_text(&text, inline_max).await?,
                })))
            }
            _ => self.store_text(value.as_str(), inline_max).await,
        }
    }

    /// The value as everyone but its author sees it.
    pub(crate) fn masked(self, value: &Json) -> Cow<'_, Json> {
        let masked = self.run.and_then(|(_, secrets)| secrets.mask.json(value));
        masked.map_or(Cow::Borrowed(value), |(masked, _)| Cow::Owned(masked))
    }

    async fn store_text(self, text: &str, inline_max: usize) -> Result<Payload> {
        let size = text.len();
        if size <= INLINE_MAX || (size <= inline_max && self.service.inline_budget.admit(size)) {
            return Ok(Payload::Inline(text.into()));
        }
        let blobs = self.service.control.blobs();
        // Boxed to keep the futures of calls with only inline values small.
        Ok(
            Box::pin(blobs.put(self.namespace, Bytes::copy_from_slice(text.as_bytes())))
                .await?
                .into(),
        )
    }

    /// Stores a value if there is one.
    pub async fn store_optional(self, value: Option<&Json>) -> Result<Option<Payload>> {
        match value {
            Some(value) => self.store(value).await.map(Some),
            None => Ok(None),
        }
    }

    /// Stores a message body or a key's value. Readers get it inside an object, which must also
    /// be within the depth limit.
    pub async fn store_field(self, value: &Json) -> Result<Payload> {
        Json::new(format!("[{value}]")).map_err(invalid)?;
        self.store(value).await
    }

    /// Stores the result of a step. An oversized result becomes the step's error.
    pub(crate) async fn store_outcome(self, value: &Json) -> Result<Result<Payload, StepError>> {
        let inline_max = match self.service.supports_turns().await {
            true => INLINE_RESULT_MAX,
            false => INLINE_MAX,
        };
        as_outcome(self.store_within(value, inline_max).await)
    }

    /// Stores the result of a call, which may end up in a record that is never packed.
    pub(crate) async fn store_reply(self, value: &Json) -> Result<Result<Payload, StepError>> {
        as_outcome(self.store(value).await)
    }

    async fn text(self, payload: &Payload) -> Result<String> {
        let blob = match payload {
            Payload::Inline(text) => return Ok(text.to_string()),
            Payload::Masked(masked) => return self.masked_text(masked).await,
            Payload::Blob(blob) => **blob,
            Payload::Packed(place) => place.blob,
        };
        let blobs = self.service.control.blobs();
        text_in(payload, Box::pin(blobs.get(self.namespace, blob)).await?)
    }

    fn masked_text<'b>(self, masked: &'b MaskedPayload) -> BoxFuture<'b, Result<String>>
    where
        Self: 'b,
    {
        Box::pin(async move {
            let text = self.text(&masked.text).await?;
            let parts = text.split_once('\n').unwrap_or_default();
            match self.run.filter(|(agent, _)| *agent == masked.agent) {
                Some((agent, secrets)) => {
                    let original = self.service.unmask(agent, parts, &secrets.revealed).await?;
                    Ok(original.into_string())
                }
                None => Ok(parts.1.to_owned()),
            }
        })
    }

    /// Loads a value.
    pub async fn load(self, payload: &Payload) -> Result<Json> {
        Json::new(self.text(payload).await?).map_err(internal)
    }

    /// Loads a value if there is one.
    pub async fn load_optional(self, payload: Option<&Payload>) -> Result<Option<Json>> {
        match payload {
            Some(payload) => self.load(payload).await.map(Some),
            None => Ok(None),
        }
    }

    /// Loads a result in the form that programs see.
    pub async fn load_result(self, result: &StepResult) -> Result<Json> {
        let text = match result.payload() {
            Some(payload) => Some(self.text(payload).await?),
            None => None,
        };
        result_json(result, text)
    }
}

fn as_outcome(stored: Result<Payload>) -> Result<Result<Payload, StepError>> {
    match stored {
        Err(error) if error.reason == Reason::TooLarge => Ok(Err(error.into())),
        stored => stored.map(Ok),
    }
}

/// Takes an unmasked payload's text from the content of its blob.
pub(crate) fn text_in(payload: &Payload, content: Bytes) -> Result<String> {
    let bytes = match payload {
        Payload::Packed(place) => content
            .get(place.offset..place.offset + place.size)
            .ok_or_else(|| internal("a result lies outside its blob"))?
            .to_vec(),
        _ => content.into(),
    };
    String::from_utf8(bytes).map_err(internal)
}

/// A result in the form that programs see, given the text of its payload.
pub(crate) fn result_json(result: &StepResult, text: Option<String>) -> Result<Json> {
    Json::new(match (result, text) {
        (StepResult::Value(_), Some(text)) => text,
        (_, text) => result.to_json(text.as_deref().unwrap_or("null")),
    })
    .map_err(internal)
}

pub(crate) fn check_size(item: &str, size: u64, limit: u64) -> Result<()> {
    if size <= limit {
        return Ok(());
    }
    let message =
        format!("{size} bytes exceed the limit of {limit} for {item}; keep large data in a file");
    Err(Rejection::new(Reason::TooLarge, message))
}
