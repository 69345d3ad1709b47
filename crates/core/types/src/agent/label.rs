//! Tells from a step's record what the step does, and gives it a name that people can read.
//!
//! The SDKs name a step `FIBER/LABEL:DIGEST@STASH#REPEAT`, and their framework adapters use fixed
//! labels. Journals depend on both, so these rules also hold for the steps of earlier versions.

use serde::{Deserialize, Serialize};

/// The labels of model requests. Pydantic AI can append `.MODEL` to those with a dot.
const MODEL_LABELS: [&str; 3] = [
    "model.request",
    "model.request_stream",
    "model.compact_messages",
];
/// The fibers of the TypeScript adapter, in which each other step is named after a tool.
const TOOL_FIBERS: [&str; 2] = ["generateText", "streamText"];
const TOOL_NAME_BYTES_MAX: usize = 128;
const DIGEST_DIGITS: usize = 12;
const ESCAPES: [(&str, &str); 5] = [
    ("%2F", "/"),
    ("%40", "@"),
    ("%23", "#"),
    ("%2B", "+"),
    ("%25", "%"),
];

crate::named_enum! {
    /// The purpose of a step.
    StepRole {
        /// Sends a request to a model.
        Model = "model",
        /// Runs a tool that a model has requested.
        Tool = "tool",
        /// Records something for an SDK, and runs no code of the program.
        Internal = "internal",
        /// Any other step of the program.
        Other = "other",
    }
}

/// A step's role and readable name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepLabel {
    /// The step's purpose.
    pub role: StepRole,
    /// The tool's name, `model`, or the last segment of the step's name without its suffixes.
    pub name: String,
}

impl StepLabel {
    /// Describes a step. `kind` is `local` or the name of an action. Only tools need the preview.
    pub fn of(name: &str, kind: &str, preview: Option<&str>) -> Self {
        let mut segments = name.trim_end_matches('/').rsplit('/').map(label_of);
        let (label, has_digest) = segments.next().unwrap_or_default();
        let (fiber, fiber_has_digest) = segments.next().unwrap_or_default();
        let parent = fiber_has_digest.then_some(fiber);
        // Pydantic AI records a run's prompt, and LangGraph the bounds of an invocation.
        let is_marker = match label {
            "prompt" => fiber_has_digest && !has_digest,
            "start" | "end" => fiber.starts_with("graph:"),
            _ => false,
        };
        let in_tool_fiber = parent.is_some_and(|it| TOOL_FIBERS.contains(&it));
        let quoted = |prefix: &str| tool_name(preview?.strip_prefix(prefix)?);
        let (role, shown) = match (label, parent) {
            _ if is_marker || is_internal(label) => (StepRole::Internal, label),
            _ if kind != "local" => (StepRole::Other, label),
            _ if is_model(label) => (StepRole::Model, "model"),
            // LangGraph names the tool in the preview. The other adapters name the fiber after it.
            ("tool", Some(_)) if !in_tool_fiber => {
                let named = quoted(r#"{"tool":""#);
                (StepRole::Tool, named.unwrap_or(fiber))
            }
            ("mcp.call_tool", _) => {
                let named = quoted(r#"{"arguments":[""#);
                (StepRole::Tool, named.unwrap_or(label))
            }
            _ if in_tool_fiber && label != "download" => (StepRole::Tool, label),
            _ => (StepRole::Other, label),
        };
        let unescape = |text: String, (code, plain): &(&str, &str)| text.replace(code, plain);
        let name = ESCAPES.iter().fold(shown.to_owned(), unescape);
        Self { role, name }
    }
}

fn is_model(label: &str) -> bool {
    let rests = MODEL_LABELS.map(|it| label.strip_prefix(it));
    let mut rests = rests.into_iter().flatten();
    label == "model" || rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn is_internal(label: &str) -> bool {
    let prefixes = ["prism.", "patched.", "pin."];
    matches!(label, "model.stream" | "error.details")
        || prefixes.iter().any(|it| label.starts_with(it))
}

/// Reads a JSON string whose opening quote is gone, if it can be a tool's name.
fn tool_name(text: &str) -> Option<&str> {
    let (name, _) = text.split_once('"')?;
    let is_plain = |c: char| c.is_alphanumeric() || "_-.".contains(c);
    ((1..=TOOL_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain)).then_some(name)
}

/// Removes a segment's suffixes, and returns whether one was a digest.
fn label_of(segment: &str) -> (&str, bool) {
    let mut label = segment;
    for mark in ['+', '#', '@'] {
        if let Some((rest, number)) = label.rsplit_once(mark)
            && !rest.is_empty()
            && number.bytes().all(|it| it.is_ascii_digit())
        {
            label = rest;
        }
    }
    let is_digest =
        |it: &str| it.len() == DIGEST_DIGITS && it.chars().all(|c| c.is_ascii_hexdigit());
    match label.rsplit_once(':') {
        Some((rest, digest)) if is_digest(digest) => (rest, true),
        _ => (label, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `~` stands for a digest.
    fn described(name: &str, kind: &str, preview: &str) -> String {
        let label = StepLabel::of(&name.replace('~', ":0123456789ab"), kind, Some(preview));
        format!("{} {}", label.role, label.name)
    }

    #[test]
    fn each_adapters_model_requests_are_recognised() {
        for name in [
            "calls/shop~@2/model.request~",
            "shop~/model.request_stream.fast~#2",
            "agent~/model.request~",
            "generateText~/model~#3",
        ] {
            assert_eq!(described(name, "local", ""), "model model", "{name}");
        }
    }

    #[test]
    fn each_adapters_tool_calls_get_the_tools_name() {
        for (name, preview) in [
            ("calls/shop~/refund~/tool~", r#"{"id":7}"#),
            ("calls/tools~@1/tool~", r#"{"tool":"refund","id":7}"#),
            ("node~/tool~/tool~", r#"{"tool":"refund"}"#),
            ("calls/streamText~@4/refund~", "{}"),
            ("mcp.call_tool~", r#"{"arguments":["refund",{}]}"#),
        ] {
            assert_eq!(described(name, "local", preview), "tool refund", "{name}");
        }
    }

    #[test]
    fn other_steps_lose_only_their_suffixes() {
        for (name, kind, expected) in [
            ("calls/charge~@3#2", "local", "other charge"),
            (
                "generateText~/refund~/approval~+2",
                "approval",
                "other approval",
            ),
            ("generateText~/download~", "local", "other download"),
            ("a%2Fb%2540~", "local", "other a/b%40"),
            ("crawl/page:7#a", "local", "other page:7#a"),
            ("crawl/tool~", "local", "other tool"),
            ("model.requests", "local", "other model.requests"),
            ("model", "command", "other model"),
            ("crawl/", "local", "other crawl"),
            ("calls/prism.order~", "sleep", "internal prism.order"),
            ("calls/graph:main@2/start", "sleep", "internal start"),
            ("shop~/prompt", "local", "internal prompt"),
            ("shop~/prompt~", "local", "other prompt"),
        ] {
            assert_eq!(described(name, kind, ""), expected);
        }
    }
}
