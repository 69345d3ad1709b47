//! Validates the names and texts that programs choose.

use std::sync::Arc;

use prism_types::{Reason, Rejection};

use crate::limits::{NAME_BYTES_MAX, TEXT_BYTES_MAX};

/// A string that records and indexes share.
pub type Text = Arc<str>;

/// Validates the name of a step, key, topic or the like.
pub(crate) fn check_name(noun: &str, name: &str) -> Result<(), Rejection> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    let shown = &name[..name.floor_char_boundary(60)];
    Err(Rejection::new(
        Reason::Invalid,
        format!(
            "invalid {noun} {shown:?}: use 1 to {NAME_BYTES_MAX} bytes without control characters"
        ),
    ))
}

pub(crate) fn check_text(noun: &str, text: &str) -> Result<(), Rejection> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(()),
        size => Err(Rejection::new(
            Reason::TooLarge,
            format!("the {noun} has {size} bytes; shorten it to {TEXT_BYTES_MAX}"),
        )),
    }
}

pub(crate) fn truncate(text: &str) -> Text {
    match text.len() {
        ..=TEXT_BYTES_MAX => text.into(),
        _ => format!(
            "{}...",
            &text[..text.floor_char_boundary(TEXT_BYTES_MAX - 3)]
        )
        .into(),
    }
}
