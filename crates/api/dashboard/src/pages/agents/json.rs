//! Shows and downloads an agent's JSON values. They are never parsed, which would round large
//! integers and reorder keys.

use askama::Template;
use askama::filters::HtmlSafe;
use axum::body::Body;
use prism_api::agent::Json;

use super::conversation::fetch_finished_turn;
use super::{fetch_agent, steps};
use crate::api::attachment;
use crate::{PageContext, PageError, PageResult, format};

const BLOCK_CHARS: usize = 20_000;

#[derive(Template)]
#[template(path = "agents/json.html")]
pub(super) struct JsonBlock {
    text: String,
    size: String,
    /// Set if `text` is only the start of the value.
    download_url: Option<String>,
}

impl HtmlSafe for JsonBlock {}

impl JsonBlock {
    /// Shows a value, or the start of a large one with a link to all of it.
    pub(super) fn new(value: &Json, download_url: String) -> Self {
        let start = shorten(value.as_str(), BLOCK_CHARS);
        Self {
            text: indent(&start),
            size: format::bytes(value.as_str().len() as u64),
            download_url: (start != value.as_str()).then_some(download_url),
        }
    }

    /// Omits nothing, for a value that the user decides on.
    pub(super) fn whole(value: &Json) -> Self {
        let text = value.as_str();
        Self {
            // Indentation can multiply the size.
            text: if text.len() > BLOCK_CHARS {
                text.to_owned()
            } else {
                indent(text)
            },
            size: String::new(),
            download_url: None,
        }
    }
}

pub(super) fn shorten(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Indents compact JSON, or the start of it.
pub(crate) fn indent(json: &str) -> String {
    let mut text = String::new();
    let (mut depth, mut in_string) = (0_usize, false);
    let mut chars = json.chars().peekable();
    let line_break = |depth: usize| format!("\n{}", "  ".repeat(depth));
    while let Some(next) = chars.next() {
        if !in_string && matches!(next, ']' | '}') {
            depth = depth.saturating_sub(1);
            text += &line_break(depth);
        }
        text.push(next);
        match next {
            '\\' => text.extend(chars.next()),
            '"' => in_string = !in_string,
            _ if in_string => {}
            '[' | '{' if matches!(chars.peek(), Some(']' | '}')) => text.extend(chars.next()),
            '[' | '{' => {
                depth += 1;
                text += &line_break(depth);
            }
            ',' => text += &line_break(depth),
            ':' => text.push(' '),
            _ => {}
        }
    }
    text
}

/// Sends a step's result, a turn's message or result, or the agent's input or result.
pub(super) async fn download(cx: PageContext) -> PageResult {
    let agent = fetch_agent(&cx).await?;
    let (file_name, value) = match (cx.query("step"), cx.query("field")) {
        (Some(_), _) => ("result.json", steps::fetch_step(&cx, &agent).await?.result),
        (None, field) if cx.query("turn").is_some() => {
            let turn = fetch_finished_turn(&cx, &agent).await?;
            match field {
                Some("body") => ("message.json", turn.and_then(|turn| turn.body)),
                _ => ("result.json", turn.and_then(|turn| turn.result)),
            }
        }
        (None, Some("input")) => ("input.json", agent.input),
        (None, _) => ("result.json", agent.result),
    };
    let value = value.ok_or_else(|| PageError::not_found("no value is recorded"))?;
    Ok(attachment(file_name, Body::from(value.into_string())))
}
