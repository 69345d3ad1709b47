//! Explains errors that come from Unicode spaces, which are common in text copied from web pages.

use crate::{ComposeError, ErrorKind};

/// Names a misplaced Unicode space on the error's line or the line before it.
pub(super) fn add_hint(mut error: ComposeError, text: &str) -> ComposeError {
    let at = error.location.line;
    let found = (1..=at)
        .zip(text.lines())
        .filter(|(number, _)| *number >= at.saturating_sub(1))
        .find_map(|(number, line)| Some((number, misplaced_space(line)?)));
    if let Some((number, space)) = found
        && error.kind != ErrorKind::Limit
    {
        let name = if space == '\u{a0}' {
            "no-break"
        } else {
            "Unicode"
        };
        error.message += &format!(
            "; line {number} has a {name} space (U+{:04X}), so replace it with an ordinary space",
            u32::from(space)
        );
    }
    error
}

/// Looks in the indentation, after a list's dash and after a key's colon.
fn misplaced_space(line: &str) -> Option<char> {
    let content = line.split('#').next()?.trim_start_matches([' ', '-']);
    let value = content.split_once(':').map_or("", |(_, value)| value);
    [content, value]
        .into_iter()
        .filter_map(|part| part.chars().next())
        .find(|c| c.is_whitespace() && !c.is_ascii())
}
