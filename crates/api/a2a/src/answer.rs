//! Asks for an approval in a status message, and reads the caller's answer.

use a2a::{Message, Part, PartContent, error_code};
use prism_api::agent::{AgentTaskAnswer, AgentTaskApproval};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{RpcError, RpcResult};
use crate::input::message_key;
use crate::output::value_part;
use crate::request::brief;

const INSTRUCTIONS: &str = "Send a message to this task with the text `approve` or `deny`. \
    Any other text denies the request, and the agent gets that text as a comment.";

/// The data part of an answer.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AnswerData {
    approve: bool,
    comment: Option<String>,
    approval: Option<String>,
}

pub(crate) fn question(approval: &AgentTaskApproval) -> Vec<Part> {
    // Details that `Value` cannot hold, such as the number 1e999, are shown as their JSON text.
    let details = approval.details.as_ref().map(|details| {
        serde_json::from_str::<Value>(details.as_str()).unwrap_or_else(|_| details.as_str().into())
    });
    let data = json!({
        "approval": approval.id,
        "details": details,
        "instructions": INSTRUCTIONS,
    });
    vec![Part::text(approval.prompt.as_str()), value_part(data)]
}

pub(crate) fn answer(message: &Message) -> RpcResult<AgentTaskAnswer> {
    let (mut texts, mut values) = (Vec::new(), Vec::new());
    for part in &message.parts {
        match &part.content {
            PartContent::Text(text) => texts.push(text.as_str()),
            PartContent::Data(value) => values.push(value),
            PartContent::Raw(_) | PartContent::Url(_) => {
                let why = "the answer to an approval cannot have files; send text or data";
                return Err(RpcError::new(error_code::CONTENT_TYPE_NOT_SUPPORTED, why));
            }
        }
    }
    let data = match values.as_slice() {
        [] => from_text(texts.join("\n")),
        [value] => {
            let mut data = AnswerData::deserialize(*value).map_err(|why| invalid(&brief(&why)))?;
            texts.extend(data.comment.as_deref());
            data.comment = Some(texts.join("\n")).filter(|text| !text.is_empty());
            data
        }
        _ => return Err(invalid("it has several data parts")),
    };
    Ok(AgentTaskAnswer {
        key: message_key(message, None),
        approve: data.approve,
        comment: data.comment,
        approval: data.approval,
    })
}

/// Only a bare word approves, because "yes, but only half" is no consent to the request as it is.
fn from_text(text: String) -> AnswerData {
    let word = text.trim().trim_end_matches(['.', '!']).to_lowercase();
    let (approve, comment) = match word.as_str() {
        "approve" | "approved" | "yes" => (true, None),
        "deny" | "denied" | "no" => (false, None),
        _ => (false, Some(text)),
    };
    AnswerData {
        approve,
        comment,
        approval: None,
    }
}

fn invalid(problem: &str) -> RpcError {
    RpcError::invalid_params(format!(
        "invalid answer: {problem}; send the data {{\"approve\": true}} or {{\"approve\": false}}"
    ))
}
