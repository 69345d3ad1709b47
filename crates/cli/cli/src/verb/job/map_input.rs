//! Reads the input of `--map`, by line or by column.

use std::fmt::Display;
use std::fs::File;
use std::path::Path;

use prism_spec::{MapTable, SpecCause, limits};
use serde_json::{Value, json};

use crate::exit::Failure;
use crate::spec_file;

pub(super) fn is_stdin_device(path: &Path) -> bool {
    path == Path::new("/dev/stdin")
}

/// Builds the job's `map` field.
pub(super) fn map_field(path: &Path, by_column: bool) -> Result<Value, Failure> {
    let max_bytes = limits::LINES_BYTES_MAX as u64;
    let read = match path.as_os_str() == "-" {
        true => spec_file::read_limited(crate::stdio::stdin(), max_bytes),
        false => File::open(path).and_then(|file| spec_file::read_limited(file, max_bytes)),
    };
    let bytes = read.map_err(|why| unreadable(path, why))?;
    let empty = |why| unreadable(path, why).with_spec_cause(Some(SpecCause::EmptyList));
    if by_column {
        let table = MapTable::read(&bytes).map_err(|why| unreadable(path, why))?;
        return match table.rows.is_empty() {
            true => Err(empty("has no rows below a header")),
            false => Ok(json!({"columns": table.columns, "lines": table.rows})),
        };
    }
    let text = std::str::from_utf8(&bytes).map_err(|e| not_utf8(path, &bytes, e.valid_up_to()))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let lines: Vec<&str> = prism_spec::items_of(text).collect();
    match lines.is_empty() {
        true => Err(empty("has no lines")),
        false => Ok(json!({ "lines": lines })),
    }
}

fn not_utf8(path: &Path, bytes: &[u8], offset: usize) -> Failure {
    let ends = bytes[..offset].iter().filter(|it| matches!(it, b'\n' | 0));
    let failure = unreadable(
        path,
        format!("it is not UTF-8, at line {}", ends.count() + 1),
    );
    match MapTable::read(bytes).is_ok_and(|table| table.columns.len() > 1) {
        true => failure.next("to read it as a table with a header, add --columns"),
        false => failure,
    }
}

fn unreadable(path: &Path, why: impl Display) -> Failure {
    let name = match path.as_os_str() == "-" {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    Failure::file(format!("cannot read {name}: {why}"))
        .with_spec_cause(is_stdin_device(path).then_some(SpecCause::StdinPath))
}
