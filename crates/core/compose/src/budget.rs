//! Limits on one load, and the warnings and variable names that it collects.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Result;
use crate::{ComposeNode, ComposeWarning, ErrorKind, SourceLocation, WarningKind};

/// The largest Compose file or env file, in bytes.
pub const MAX_FILE_BYTES: usize = 2 << 20;
pub(crate) const MAX_FILES: usize = 512;
/// The deepest nesting of YAML, `${...}`, `extends` or `include`.
const MAX_DEPTH: usize = 40;
const MAX_EXPANDED_BYTES: usize = 96 << 20;
const MAX_WARNINGS: usize = 500;
/// The approximate memory of one node.
pub(crate) const NODE_BYTES: usize = 128;
/// A `BTreeMap` allocates eleven entries at once.
pub(crate) const MAP_BYTES: usize = 11 * NODE_BYTES;

/// State shared by every step of a load.
#[derive(Debug, Default)]
pub(crate) struct LoadState {
    spent: usize,
    pub warnings: BTreeSet<ComposeWarning>,
    pub variables: BTreeSet<String>,
    /// The first use in a Compose file of each variable that had no value.
    pub unset: BTreeMap<String, SourceLocation>,
}

impl LoadState {
    /// Accounts for produced data. Nothing is refunded, so the limit bounds time as well as memory.
    pub fn charge(&mut self, bytes: usize, at: &SourceLocation) -> Result<()> {
        self.spent = self.spent.saturating_add(bytes);
        if self.spent <= MAX_EXPANDED_BYTES {
            return Ok(());
        }
        let limit = MAX_EXPANDED_BYTES >> 20;
        Err(at.error(
            ErrorKind::Limit,
            format!("the project expands to more than {limit} MiB here; make it smaller"),
        ))
    }

    pub fn copy(&mut self, node: &ComposeNode, at: &SourceLocation) -> Result<ComposeNode> {
        self.charge(weight(node), at)?;
        Ok(node.clone())
    }

    pub fn warn(&mut self, kind: WarningKind, at: &SourceLocation, message: impl Into<String>) {
        if self.warnings.len() < MAX_WARNINGS {
            let message = message.into().chars().take(1000).collect();
            self.warnings.insert(ComposeWarning {
                kind,
                location: at.clone(),
                message,
            });
        }
    }
}

fn weight(node: &ComposeNode) -> usize {
    let own = node.as_map().map_or(NODE_BYTES, |map| {
        MAP_BYTES + map.keys().map(String::len).sum::<usize>()
    });
    let spelling = node.spelling.as_deref().map_or(0, str::len);
    own + spelling + node.text().len() + node.children().map(weight).sum::<usize>()
}

pub(crate) fn check_depth(depth: usize, subject: &str, at: &SourceLocation) -> Result<()> {
    if depth <= MAX_DEPTH {
        return Ok(());
    }
    Err(at.error(
        ErrorKind::Limit,
        format!("{subject} is nested more than {MAX_DEPTH} levels deep"),
    ))
}

/// Bounds a key, name or path, since those are copied into many other values.
pub(crate) fn check_length(text: &str, subject: &str, at: &SourceLocation) -> Result<()> {
    const MAX_BYTES: usize = 1024;
    if text.len() <= MAX_BYTES {
        return Ok(());
    }
    Err(at.error(
        ErrorKind::Limit,
        format!("{subject} is longer than {MAX_BYTES} bytes"),
    ))
}
