//! Finds out whether a request's size bounds its input.

use crate::scanner::{JsonVisitor, Scalar, Scanner};

/// Prefixes of the types of content and tools that add tokens which are not text in the request.
const UNBOUNDED_TYPES: &[&str] = &[
    "advisor",
    "audio",
    "code_execution",
    "code_interpreter",
    "computer_screenshot",
    "container_upload",
    "document",
    "file",
    "image",
    "input_audio",
    "input_file",
    "input_image",
    "item_reference",
    "mcp",
    "video",
    "web_fetch",
    "web_search",
];

/// The properties of a request's input that its values reveal.
#[derive(Debug, Default)]
pub(crate) struct InputSummary {
    /// Whether there are images, files, or tools that the server runs.
    pub is_unbounded: bool,
    /// The size of encoded media and signatures, which says little about their tokens.
    pub opaque_bytes: u64,
    /// The size of the `text` fields.
    pub text_bytes: u64,
    /// The number of prompts, if `prompt` is a list of them.
    pub prompts: u32,
}

impl InputSummary {
    pub(crate) fn of(body: &[u8]) -> Self {
        let mut summary = Self::default();
        Scanner::default().feed(body, &mut summary);
        summary
    }
}

impl JsonVisitor for InputSummary {
    fn value(&mut self, path: &str, value: Scalar<'_>) {
        if !value.is_string {
            return;
        }
        match path.rsplit('/').next().unwrap_or_default() {
            "type" => {
                let name = value.text().unwrap_or_default();
                self.is_unbounded |= UNBOUNDED_TYPES.iter().any(|it| name.starts_with(it));
            }
            "text" => self.text_bytes += value.len,
            "data" | "url" | "image_url" | "file_data" | "encrypted_content" | "signature"
            | "thoughtSignature" => self.opaque_bytes += value.len,
            "prompt[]" if path == "/prompt[]" => self.prompts = self.prompts.saturating_add(1),
            _ => {}
        }
    }

    fn close(&mut self, path: &str) {
        if let Some(part) = path.strip_prefix("/contents[]/parts[]/") {
            self.is_unbounded |= matches!(
                part,
                "fileData" | "file_data" | "inlineData" | "inline_data"
            );
        } else if path == "/prompt[]" {
            self.prompts = self.prompts.saturating_add(1);
        } else if let Some(tool) = path.strip_prefix("/tools[]/") {
            // Gemini names a tool that the server runs by a key.
            self.is_unbounded |= ["google", "url", "code", "file", "retrieval", "mcp"]
                .iter()
                .any(|it| tool.starts_with(it));
        } else {
            self.is_unbounded |= path.ends_with("/fileData") || path.ends_with("/inlineData");
        }
    }
}
