//! Stores and loads JSON values, inline or as blobs.

use bytes::Bytes;
use prism_agents::limits::{INLINE_MAX, PAYLOAD_MAX};
use prism_agents::{Payload, StepError, StepResult};
use prism_api::agent::Json;
use prism_control::Control;
use prism_types::{Name, Reason, Rejection};

use crate::Result;
use crate::service::{internal, invalid};

/// The JSON values of one namespace. Propose a stored value promptly, because unreferenced blobs are collected.
#[derive(Clone, Copy, Debug)]
pub struct PayloadStore<'a> {
    pub(crate) control: &'a Control,
    pub(crate) namespace: &'a Name,
}

impl PayloadStore<'_> {
    /// Makes a value durable, unless it is small enough to be inline.
    pub async fn store(self, value: &Json) -> Result<Payload> {
        let text = value.as_str();
        if text.len() <= INLINE_MAX {
            return Ok(Payload::Inline(text.into()));
        }
        check_size("a value", text.len() as u64, PAYLOAD_MAX)?;
        let blobs = self.control.blobs();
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

    /// Stores a result. An oversized result becomes the step's error.
    pub(crate) async fn store_outcome(self, value: &Json) -> Result<Result<Payload, StepError>> {
        match self.store(value).await {
            Err(error) if error.reason == Reason::TooLarge => Ok(Err(error.into())),
            stored => stored.map(Ok),
        }
    }

    async fn text(self, payload: &Payload) -> Result<String> {
        match payload {
            Payload::Inline(text) => Ok(text.to_string()),
            Payload::Blob(blob) => {
                let blobs = self.control.blobs();
                let bytes = Box::pin(blobs.get(self.namespace, **blob)).await?;
                String::from_utf8(bytes.into()).map_err(internal)
            }
        }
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
            Some(payload) => self.text(payload).await?,
            None => "null".to_owned(),
        };
        Json::new(result.to_json(&text)).map_err(internal)
    }
}

pub(crate) fn size(payload: &Payload) -> u64 {
    match payload {
        Payload::Inline(text) => text.len() as u64,
        Payload::Blob(blob) => blob.size,
    }
}

pub(crate) fn check_size(item: &str, size: u64, limit: u64) -> Result<()> {
    if size <= limit {
        return Ok(());
    }
    let message =
        format!("{size} bytes exceed the limit of {limit} for {item}; keep large data in a file");
    Err(Rejection::new(Reason::TooLarge, message))
}
