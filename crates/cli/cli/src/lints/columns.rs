//! Warns about a table that is read by line, and about columns that no task reads.

use prism_spec::{JobSpec, Work, looks_like_table, placeholders};

/// Returns a hint if the first input line looks like a header.
pub(super) fn header_warning(spec: &JobSpec) -> Option<String> {
    let Work::Map { lines, .. } = &spec.work else {
        return None;
    };
    (spec.project.columns.is_empty() && looks_like_table(lines)).then(|| {
        "the list looks like CSV or TSV, and its first line runs as task 0; to read that line as a header, add --columns (`map.columns: true` in a job file)".to_owned()
    })
}

/// Returns a warning if every row would run the same command. `uses` also searches the scripts.
pub(super) fn unused_warning(
    spec: &JobSpec,
    line: &str,
    uses: impl Fn(&str) -> bool,
) -> Option<String> {
    let mut texts = spec.env.values().map(String::as_str).chain([line]);
    let has_placeholder = texts.any(|text| placeholders(text).any(|name| name != "index"));
    let has_index_column = spec.project.columns.iter().any(|name| name == "index");
    let is_used =
        has_placeholder || has_index_column || uses("PRISM_COLUMN_") || uses("PRISM_MAP_ITEM");
    (!is_used).then(|| {
        "the command does not use the columns, and they are not appended automatically: add {NAME} to the command, where NAME is a column".to_owned()
    })
}
