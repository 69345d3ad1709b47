//! Collects the usage, the model and the amount of output from the values of a reply.

use std::mem::take;

use prism_types::model::{ModelProvider, TokenCounts};

use crate::counts::{RawCounts, sum};
use crate::scanner::{JsonVisitor, Scalar};
use crate::{BYTES_PER_TOKEN, MODEL_BYTES_MAX, ModelRequest};

/// The paths under which replies have generated content.
const OUTPUT_PATHS: [&str; 5] = [
    "/choices[]/",
    "/delta",
    "/candidates[]/content/",
    "/content[]/",
    "/output[]/",
];

/// The tokens of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyUsage {
    /// The server reported them.
    Reported(TokenCounts),
    /// They derive from the bytes seen, and from any counts that the server reported before.
    Estimated(TokenCounts),
    /// They are unknown, for this reason.
    Unmetered(&'static str),
}

/// The fields that were read from the current event or document.
#[derive(Debug, Default)]
struct Event {
    has_usage: bool,
    has_choice: bool,
    has_output: bool,
    has_error: bool,
    is_last: bool,
    /// Anthropic lists the parts of a call, and leaves compactions out of the totals.
    iteration: RawCounts,
    is_compaction: bool,
    compactions: Option<TokenCounts>,
}

#[derive(Debug)]
pub(crate) struct Reply {
    provider: ModelProvider,
    event: Event,
    counts: RawCounts,
    compactions: TokenCounts,
    /// Whether a whole event had usage. That of Anthropic's `message_start` is only provisional.
    has_usage: bool,
    /// The estimated output since the last report of output tokens.
    unreported_bytes: u64,
    unreported_events: u64,
    used_another_model: bool,
    /// Whether an answer has a reason for its end.
    pub has_stopped: bool,
    pub has_last_event: bool,
    pub has_output: bool,
    pub was_only_usage: bool,
    /// The number of events or documents.
    pub events: u64,
    pub model: Option<String>,
    pub error: Option<String>,
}

impl Reply {
    pub(crate) fn new(provider: ModelProvider) -> Self {
        Self {
            provider,
            event: Event::default(),
            counts: RawCounts::default(),
            compactions: TokenCounts::default(),
            has_usage: false,
            unreported_bytes: 0,
            unreported_events: 0,
            used_another_model: false,
            has_stopped: false,
            has_last_event: false,
            has_output: false,
            was_only_usage: false,
            events: 0,
            model: None,
            error: None,
        }
    }

    pub(crate) fn reported(&self) -> Option<TokenCounts> {
        self.has_usage.then(|| self.tokens())
    }

    /// The usage of a successful call. `is_whole` means that the server ended the reply in order.
    pub(crate) fn usage(
        &self,
        request: &ModelRequest,
        is_whole: bool,
        is_stream: bool,
    ) -> ReplyUsage {
        let mut tokens = self.tokens();
        let is_whole = (is_whole || self.has_last_event) && self.error.is_none();
        let is_current = tokens.output > 0 && self.unreported_bytes == 0;
        // No prompt is free, so such counts are a server's placeholder.
        let is_placeholder = self.has_usage && tokens.input == 0;
        if self.used_another_model {
            return ReplyUsage::Unmetered("the server also used another model than the request's");
        } else if self.has_usage && !is_placeholder && (is_whole || is_current) {
            return ReplyUsage::Reported(tokens);
        }
        // A stream without a length can be cut off without an error.
        let has_begun = self.has_output || tokens.input > 0;
        let is_cut_off = is_stream && has_begun && !self.has_stopped && !self.has_last_event;
        let needs_no_usage = self.provider == ModelProvider::Gemini
            && request.bounds.output == Some(0)
            && self.events > 0;
        if is_whole && !is_cut_off && !needs_no_usage && !is_placeholder {
            return ReplyUsage::Unmetered("the reply has no usage that Prism can read");
        }
        if tokens.input == 0 {
            tokens.input = request.estimated_input;
        }
        let unreported = self.unreported_bytes.div_ceil(BYTES_PER_TOKEN);
        let limit = request.bounds.output.unwrap_or(u64::MAX);
        let limit = limit.saturating_mul(request.bounds.answers.into());
        let output = tokens
            .output
            .saturating_add(unreported.max(self.unreported_events));
        tokens.output = output.min(limit).max(tokens.output);
        ReplyUsage::Estimated(tokens)
    }

    pub(crate) fn tokens(&self) -> TokenCounts {
        sum(self.counts.normalised(self.provider), self.compactions)
    }

    fn usage_value(&mut self, path: &str, value: Scalar<'_>) {
        match (path.strip_prefix("iterations[]/"), value.count()) {
            (None, Some(count)) => self.event.has_usage |= self.counts.set(path, count),
            (Some(path), Some(count)) => _ = self.event.iteration.set(path, count),
            (Some("type"), None) => match value.text().as_deref() {
                Some("message") => {}
                Some("compaction") => self.event.is_compaction = true,
                _ => self.used_another_model = true,
            },
            _ => {}
        }
    }

    fn string(&mut self, path: &str, value: Scalar<'_>) {
        let name = || {
            let is_name =
                |it: &String| it.len() <= MODEL_BYTES_MAX && !it.contains(char::is_control);
            value.text().map(String::from).filter(is_name)
        };
        let in_envelope = path
            .strip_prefix("/response")
            .or_else(|| path.strip_prefix("/message"));
        match in_envelope.unwrap_or(path) {
            "/model" | "/modelVersion" if self.model.is_none() => self.model = name(),
            "/type" => match value.text().as_deref() {
                Some("message_stop" | "response.completed" | "response.incomplete") => {
                    self.event.is_last = true;
                }
                Some("error" | "response.failed") => self.event.has_error = true,
                _ => {}
            },
            // The error's message is left out, because it may quote the request.
            "/error/type" | "/error/code" | "/error/status" => {
                self.error = name().filter(|it| !it.contains(' '));
                self.event.has_error = true;
            }
            "/error" | "/error/message" => self.event.has_error = true,
            "/choices[]/finish_reason" | "/candidates[]/finishReason" | "/delta/stop_reason" => {
                self.has_stopped = true;
            }
            _ if is_output(path) => {
                (self.has_output, self.event.has_output) = (true, true);
                self.unreported_bytes += value.len;
            }
            _ => {}
        }
    }

    fn end_event(&mut self) {
        let event = take(&mut self.event);
        self.events += 1;
        self.unreported_events += u64::from(event.has_output);
        self.has_usage |= event.has_usage;
        self.has_last_event |= event.is_last;
        self.compactions = event.compactions.unwrap_or(self.compactions);
        self.was_only_usage = event.has_usage && !event.has_choice && !event.has_error;
        if event.has_error {
            self.error.get_or_insert_with(|| "error".to_owned());
        }
        if event.has_usage && self.tokens().output > 0 {
            (self.unreported_bytes, self.unreported_events) = (0, 0);
        }
    }
}

fn is_output(path: &str) -> bool {
    let key = path.rsplit('/').next().unwrap_or_default();
    let is_metadata = matches!(
        key,
        "role" | "id" | "type" | "status" | "data" | "mimeType" | "signature" | "thoughtSignature"
    ) || key == "encrypted_content"
        || path.contains("/logprobs/")
        || path.contains("_filter_");
    !is_metadata && OUTPUT_PATHS.iter().any(|it| path.starts_with(it))
}

impl JsonVisitor for Reply {
    fn value(&mut self, path: &str, value: Scalar<'_>) {
        if path == "[]" {
            // OpenAI's `[DONE]` looks like an array with one literal.
            self.has_last_event |= value.text().as_deref() == Some("DONE");
            return;
        }
        // Without `alt=sse`, Gemini streams the elements of one array.
        let path = path.strip_prefix("[]").unwrap_or(path);
        let usage = ["/usage/", "/usageMetadata/", "/response/usage/"];
        if let Some(path) = usage.iter().find_map(|it| path.strip_prefix(it)) {
            self.usage_value(path, value);
        } else if let Some(path) = path.strip_prefix("/message/usage/") {
            self.counts.set(path, value.count().unwrap_or(0));
        } else if value.is_string && value.len > 0 {
            self.string(path, value);
        }
    }

    fn close(&mut self, path: &str) {
        match path {
            "" | "[]" => self.end_event(),
            "/choices[]" => self.event.has_choice = true,
            "/usage/iterations[]" => {
                let tokens = take(&mut self.event.iteration).normalised(self.provider);
                if take(&mut self.event.is_compaction) {
                    let earlier = self.event.compactions.unwrap_or_default();
                    self.event.compactions = Some(sum(earlier, tokens));
                }
            }
            _ => {}
        }
    }
}
