//! Maps a turn's result to artifacts, or to a direct reply.

use std::collections::HashSet;

use a2a::{Artifact, Message, Part};
use prism_api::agent::AgentTaskView;
use serde::de::Error;
use serde_json::{Map, Value, json};

use crate::input::BodyForm;

/// The ID of the artifact that holds a result, and the text that is streamed before it.
pub(crate) const RESULT_ID: &str = "result";

#[derive(Default)]
pub(crate) struct TaskOutput {
    pub artifacts: Vec<Artifact>,
    /// The message that a raw program returned instead of artifacts.
    pub reply: Option<Message>,
}

impl TaskOutput {
    /// Fails if a raw program returned an object that is not valid in A2A.
    pub fn of(task: &AgentTaskView) -> serde_json::Result<Self> {
        let Some(result) = &task.result else {
            return Ok(Self::default());
        };
        let is_raw = BodyForm::of(task).0 == BodyForm::Raw;
        let has_only = |fields: &Map<String, Value>, name: &str| {
            is_raw && fields.len() == 1 && fields.contains_key(name)
        };
        let mut output = Self::default();
        match serde_json::from_str::<Value>(result.as_str())? {
            Value::Null => {}
            Value::Object(mut fields) if has_only(&fields, "message") => {
                output.reply = Some(reply(task, fields["message"].take())?);
            }
            Value::Object(mut fields) if has_only(&fields, "artifacts") => {
                output.artifacts = artifacts(fields["artifacts"].take())?;
            }
            value => output.artifacts = vec![result_artifact(value_part(value))],
        }
        Ok(output)
    }
}

/// A string is text, and any other value is data.
pub(crate) fn value_part(value: Value) -> Part {
    match value {
        Value::String(text) => Part::text(text),
        value => Part::data(value).with_media_type("application/json"),
    }
}

pub(crate) fn result_artifact(part: Part) -> Artifact {
    Artifact {
        artifact_id: RESULT_ID.to_owned(),
        name: None,
        description: None,
        parts: vec![part],
        metadata: None,
        extensions: None,
    }
}

fn reply(task: &AgentTaskView, message: Value) -> serde_json::Result<Message> {
    let mut fields: Map<String, Value> = serde_json::from_value(message)?;
    let id = format!("{}-reply", task.id);
    fields.entry("messageId").or_insert(json!(id));
    fields.insert("role".to_owned(), json!("ROLE_AGENT"));
    fields.insert("contextId".to_owned(), json!(task.context));
    fields.insert("taskId".to_owned(), json!(task.id));
    let message: Message = serde_json::from_value(fields.into())?;
    match message.parts.is_empty() {
        true => Err(Error::custom("the message has no parts")),
        false => Ok(message),
    }
}

fn artifacts(list: Value) -> serde_json::Result<Vec<Artifact>> {
    let list: Vec<Map<String, Value>> = serde_json::from_value(list)?;
    let (mut artifacts, mut ids) = (Vec::new(), HashSet::new());
    for (index, mut fields) in list.into_iter().enumerate() {
        fields.entry("artifactId").or_insert(match index {
            0 => json!(RESULT_ID),
            _ => json!(format!("{RESULT_ID}-{}", index + 1)),
        });
        let artifact: Artifact = serde_json::from_value(fields.into())?;
        if artifact.parts.is_empty() || !ids.insert(artifact.artifact_id.clone()) {
            return Err(Error::custom("each artifact needs parts and its own ID"));
        }
        artifacts.push(artifact);
    }
    Ok(artifacts)
}
