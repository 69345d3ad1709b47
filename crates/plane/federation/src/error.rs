//! Filters and shortens the errors of another cluster.

use prism_types::Reason;

use crate::LinkError;

/// Longest message that is accepted from another cluster, in characters.
const MESSAGE_MAX: usize = 2_000;

/// Treats the refusals in `harmless` as success.
pub(crate) fn ignoring<T>(
    result: Result<T, LinkError>,
    harmless: &[Reason],
) -> Result<(), LinkError> {
    match result {
        Err(error) if !error.reason().is_some_and(|it| harmless.contains(&it)) => Err(error),
        _ => Ok(()),
    }
}

/// Shortens another cluster's text, which ends up in records and events.
pub(crate) fn bounded(text: &str) -> String {
    text.chars().take(MESSAGE_MAX).collect()
}
