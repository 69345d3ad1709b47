//! Streams the text of a turn's steps as a draft of its result.
//!
//! The draft is the text of the step that last began to write. In a chat, the last model response
//! is also the result.

use std::collections::HashSet;

use prism_api::agent::FeedEvent;

/// A change to the text that the caller has.
pub(crate) struct TextChange {
    pub text: String,
    /// Otherwise `text` replaces the earlier text.
    pub appends: bool,
}

#[derive(Default)]
pub(crate) struct DraftText {
    /// The ID and attempt of the step whose text is the draft.
    writer: Option<(String, Option<u32>)>,
    earlier_writers: HashSet<String>,
    /// Only the length is kept, because the draft can have many megabytes.
    length: usize,
    /// Whether the caller has an artifact, even if it is now empty.
    pub was_sent: bool,
}

impl DraftText {
    /// Returns the part of a `text` event that is new. A feed that is opened again repeats all text.
    pub fn push(&mut self, event: &FeedEvent) -> Option<TextChange> {
        let (id, text) = (event.id.as_ref()?, event.text.as_deref()?);
        if self.earlier_writers.contains(id) {
            return None;
        }
        let writer = (id.clone(), event.attempt);
        if self.writer.as_ref() != Some(&writer) {
            let earlier = self.writer.replace(writer).map(|(earlier, _)| earlier);
            self.earlier_writers.extend(earlier.filter(|it| it != id));
            self.length = 0;
        }
        let offset = usize::try_from(event.offset.unwrap_or_default()).ok()?;
        let new = text.get(self.length.checked_sub(offset)?..)?;
        if new.is_empty() {
            return None;
        }
        let change = TextChange {
            text: new.to_owned(),
            appends: self.length > 0,
        };
        self.length += new.len();
        self.was_sent = true;
        Some(change)
    }

    /// Empties the draft if a `reset` event withdraws its text.
    pub fn reset(&mut self, event: &FeedEvent) -> Option<TextChange> {
        let (writer, _) = self.writer.as_ref()?;
        if self.length == 0 || event.id.as_ref().is_some_and(|id| id != writer) {
            return None;
        }
        self.length = 0;
        Some(TextChange {
            text: String::new(),
            appends: false,
        })
    }
}
