//! Maps an A2A message to the body that a program gets, and back for a task's history.

use a2a::{Message, Part, PartContent, Role, SendMessageRequest, error_code};
use prism_api::agent::{A2aSettingsView, AgentTaskBody, AgentTaskView, Json};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::card::DEFAULT_SKILL;
use crate::error::{RpcError, RpcResult};
use crate::output::value_part;
use crate::request::essence;

/// The ID must fit in a task's note.
const MESSAGE_ID_MAX: usize = 256;

/// How a message became a body. The task's note stores it in front of the message's ID.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum BodyForm {
    /// A string for text, or the value of a single data part.
    Value,
    /// The list of parts.
    Parts,
    /// The whole message.
    Raw,
}

impl BodyForm {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Value => "value:",
            Self::Parts => "parts:",
            Self::Raw => "raw:",
        }
    }

    /// Returns a task's form and message ID. A task that the HTTP API created has neither.
    pub fn of(task: &AgentTaskView) -> (Self, &str) {
        let note = task.note.as_deref().unwrap_or_default();
        [Self::Value, Self::Parts, Self::Raw]
            .into_iter()
            .find_map(|form| Some((form, note.strip_prefix(form.prefix())?)))
            .unwrap_or((Self::Value, task.id.as_str()))
    }
}

pub(crate) fn check_message(message: &Message) -> RpcResult<()> {
    let length = message.message_id.len();
    let problem = if !(1..=MESSAGE_ID_MAX).contains(&length) {
        format!("`messageId` has {length} bytes; expected 1 to {MESSAGE_ID_MAX}")
    } else if message.role != Role::User {
        "`role` must be ROLE_USER".to_owned()
    } else if message.parts.is_empty() {
        "`parts` must not be empty".to_owned()
    } else {
        return Ok(());
    };
    Err(RpcError::invalid_params(problem))
}

/// Identifies a message by its ID and content, so that a reused ID never drops a new request.
pub(crate) fn message_key(message: &Message, skill: Option<&str>) -> String {
    hex::encode(Sha256::digest(Json::of(&(message, skill)).canonical()))
}

pub(crate) fn task_body(
    request: &SendMessageRequest,
    settings: &A2aSettingsView,
) -> RpcResult<AgentTaskBody> {
    let message = &request.message;
    for part in &message.parts {
        check_file(part, &settings.files)?;
    }
    let contents = Vec::from_iter(message.parts.iter().map(|part| &part.content));
    let (form, body) = match (contents.as_slice(), joined_text(&message.parts)) {
        _ if settings.raw => (BodyForm::Raw, Json::of(message)),
        (_, Some(text)) => (BodyForm::Value, Json::of(&text)),
        ([PartContent::Data(data)], _) => (BodyForm::Value, Json::of(data)),
        _ => (BodyForm::Parts, Json::of(&message.parts)),
    };
    let skill = skill(request)?;
    Ok(AgentTaskBody {
        key: message_key(message, skill),
        context: message.context_id.clone(),
        method: skill.filter(|it| *it != DEFAULT_SKILL).map(str::to_owned),
        body: Some(body),
        note: Some(format!("{}{}", form.prefix(), message.message_id)),
    })
}

/// Returns the text of parts that are all text, one part per line.
fn joined_text(parts: &[Part]) -> Option<String> {
    let texts: Option<Vec<&str>> = parts.iter().map(Part::as_text).collect();
    Some(texts?.join("\n"))
}

/// A2A has no field that selects a skill, so the caller names one in the metadata.
fn skill(request: &SendMessageRequest) -> RpcResult<Option<&str>> {
    let metadata = [&request.message.metadata, &request.metadata];
    match metadata
        .into_iter()
        .flatten()
        .find_map(|it| it.get("skill"))
    {
        None => Ok(None),
        Some(Value::String(skill)) => Ok(Some(skill)),
        Some(_) => Err(RpcError::invalid_params(
            "`metadata.skill` must be the ID of a skill, as a string",
        )),
    }
}

fn check_file(part: &Part, accepted: &[String]) -> RpcResult<()> {
    if !matches!(part.content, PartContent::Raw(_) | PartContent::Url(_)) {
        return Ok(());
    }
    let given = part.media_type.as_deref().filter(|it| !it.is_empty());
    let given = essence(given.unwrap_or("application/octet-stream"));
    let family = format!("{}/*", given.split('/').next().unwrap_or_default());
    let patterns = [given.as_str(), family.as_str(), "*/*"];
    let mut essences = accepted.iter().map(|it| essence(it));
    if essences.any(|it| patterns.contains(&it.as_str())) {
        return Ok(());
    }
    let why = match accepted {
        [] => "this agent accepts no files; send text or data".to_owned(),
        _ => format!(
            "this agent accepts no `{given:.100}` files; send one of {}",
            accepted.join(", ")
        ),
    };
    Err(RpcError::new(error_code::CONTENT_TYPE_NOT_SUPPORTED, why))
}

/// Rebuilds the message that started a task, if Prism still has its body.
pub(crate) fn first_message(task: &AgentTaskView) -> Option<Message> {
    let body = task.body.as_ref()?.as_str();
    let (form, id) = BodyForm::of(task);
    let of_parts = |parts| Message {
        message_id: id.to_owned(),
        ..Message::new(Role::User, parts)
    };
    let message = match form {
        BodyForm::Value => of_parts(vec![value_part(serde_json::from_str(body).ok()?)]),
        BodyForm::Parts => of_parts(serde_json::from_str(body).ok()?),
        BodyForm::Raw => serde_json::from_str(body).ok()?,
    };
    Some(Message {
        context_id: Some(task.context.clone()),
        task_id: Some(task.id.clone()),
        ..message
    })
}
