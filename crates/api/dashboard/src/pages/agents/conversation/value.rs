//! Shows a message or a reply: a string as text, and any other value as JSON.

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::agent::Json;

use crate::pages::agents::json::{indent, shorten};

const SHOWN_CHARS: usize = 4_000;
/// JSON up to this many bytes stays on one line.
const LINE_BYTES: usize = 80;

#[derive(Default, Template)]
#[template(path = "agents/value.html")]
pub(super) struct ValueText {
    text: String,
    is_json: bool,
    /// Explains why the text is missing or incomplete.
    note: &'static str,
    download_url: Option<String>,
}

impl HtmlSafe for ValueText {}

impl ValueText {
    /// `value` is `None` if the API has omitted it. `if_empty` stands for `null` or an empty string.
    pub(super) fn new(value: Option<&Json>, url: Option<String>, if_empty: &'static str) -> Self {
        let Some(json) = value.map(Json::as_str) else {
            return Self {
                note: "Not shown here.",
                download_url: url,
                ..Self::default()
            };
        };
        if matches!(json, "null" | "\"\"") {
            return Self {
                note: if_empty,
                ..Self::default()
            };
        }
        let string = serde_json::from_str::<String>(json).ok();
        let whole = string.as_deref().unwrap_or(json);
        let start = shorten(whole, SHOWN_CHARS);
        let (is_json, is_shortened) = (string.is_none(), start != whole);
        Self {
            text: if is_json && json.len() > LINE_BYTES {
                indent(&start)
            } else {
                start
            },
            is_json,
            note: if is_shortened {
                "Only the start is shown."
            } else {
                ""
            },
            download_url: url.filter(|_| is_shortened),
        }
    }
}

/// The start of a value for one line of a timeline, without the quotes of a string.
pub(super) fn excerpt(value: &Json, chars: usize) -> String {
    let string = serde_json::from_str::<String>(value.as_str());
    shorten(string.as_deref().unwrap_or(value.as_str()), chars)
}
