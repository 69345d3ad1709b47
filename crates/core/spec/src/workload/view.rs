//! Recognises the output of `prismctl workload get`, whose `spec` is a workload file.

use crate::cursor::Cursor;
use crate::document;

/// No spec has these top-level fields.
pub(crate) fn is_view(top: &Cursor<'_>) -> bool {
    top.get("workload").is_none() && top.get_or_null("spec").is_some() && top.get("id").is_some()
}

/// Whether a file is the JSON or YAML output of `prismctl workload get`.
pub fn is_workload_view(name: &str, bytes: &[u8]) -> bool {
    document::with_file(name, bytes, |top| Ok(is_view(top))).unwrap_or(false)
}
