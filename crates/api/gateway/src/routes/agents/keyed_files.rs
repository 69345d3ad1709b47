//! Finds files that a program may have named after its key, and would then miss in a fork.
//!
//! Prism cannot rename them, because the name may be a coincidence or stored in the agent's state.

use prism_agents::{AgentRecord, ForkPoint};
use prism_types::Rejection;

use crate::app::App;

/// Deeper files are mostly those of checkouts and packages, in which a short key matches by chance.
const DEPTH_MAX: usize = 2;

/// Returns a warning if the fork of a type's agent gets a file whose name has the original's key.
pub(super) async fn warning(
    app: &App,
    original: &AgentRecord,
    point: &ForkPoint,
) -> Result<Option<String>, Rejection> {
    let (Some((_, key)), Some(version)) = (original.name.type_and_key(), point.directory) else {
        return Ok(None);
    };
    let blobs = app.control.blobs();
    let manifest = blobs.manifest(&original.namespace, version).await?;
    let mut paths = (manifest.entries.iter()).map(|entry| String::from_utf8_lossy(&entry.path));
    let found = paths.find(|path| path.split('/').count() <= DEPTH_MAX && has_word(path, key));
    Ok(found.map(|path| {
        format!(
            "the fork has its own key, but its file {path:?} is still named after the key {key:?}; if the program builds that name from its key, use a fixed name instead"
        )
    }))
}

fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(char::is_alphanumeric)
            && !text[at + word.len()..].starts_with(char::is_alphanumeric)
    })
}
