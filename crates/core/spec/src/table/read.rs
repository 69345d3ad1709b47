//! Reads a CSV or TSV file as spreadsheets save it.

use std::fmt::Display;

use csv::StringRecord;

use super::header::check_columns;
use super::records::{QuotingError, RecordReader, row_text};
use crate::{Lines, limits};

const DELIMITERS: [u8; 3] = *b"\t,;";
const SPACED_QUOTE: &str = "a space precedes an opening quote; remove the space";

/// The header and rows of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MapTable {
    /// Column names. Empty if the file is blank.
    pub columns: Vec<String>,
    /// One comma-separated record for each row that has a value.
    pub rows: Lines,
}

/// Why a file is not a valid table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct TableError {
    /// Line number, from 1.
    pub line: usize,
    /// The problem and its fix.
    pub message: String,
}

impl TableError {
    fn at(text: &str, offset: usize, problem: impl Display) -> Self {
        let before = &text[..offset];
        let line_ends = before.matches(['\r', '\n']).count() - before.matches("\r\n").count();
        Self {
            line: line_ends + 1,
            message: problem.to_string(),
        }
    }
}

impl MapTable {
    /// Reads UTF-8, or UTF-16 with a byte order mark. The delimiter is that of a leading `sep=`
    /// line, or else the tab, comma or semicolon that the header uses.
    ///
    /// # Errors
    /// Fails if the encoding, the header or a row is invalid, or the delimiter is ambiguous.
    pub fn read(bytes: &[u8]) -> Result<Self, TableError> {
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        if let Some(offset) = text.find(|c| c == '\0' || is_malformed && c == '\u{fffd}') {
            let problem =
                "not UTF-8 text, or UTF-16 with a byte order mark; save it as \"CSV UTF-8\"";
            return Err(TableError::at(&text, offset, problem));
        }
        if let Some((delimiter, start)) = declared_delimiter(&text) {
            return Self::parse(&text, start, delimiter);
        }
        let mut candidates = header_delimiters(&text);
        if candidates.is_empty() {
            candidates.push(b',');
        }
        let parsed = candidates
            .iter()
            .map(|it| (*it, Self::parse(&text, 0, *it)));
        let (mut valid, mut errors) = (Vec::new(), Vec::new());
        for (delimiter, table) in parsed {
            match table {
                // Nobody types a tab into a column's name.
                table if delimiter == b'\t' => return table,
                Ok(table) => valid.push(table),
                Err(error) => errors.push(error),
            }
        }
        match (valid.pop(), errors.into_iter().max_by_key(|it| it.line)) {
            (Some(table), None) if valid.is_empty() => Ok(table),
            (None, Some(error)) => Err(error),
            // With both in the header, a ragged row could make the wrong one look right.
            _ => Err(TableError::at(
                &text,
                0,
                "both commas and semicolons could separate the columns; add a first line with `sep=,` or `sep=;`",
            )),
        }
    }

    fn parse(text: &str, start: usize, delimiter: u8) -> Result<Self, TableError> {
        let fail = |offset: usize, why: &dyn Display| TableError::at(text, start + offset, why);
        let (mut table, mut width) = (Self::default(), 0);
        let mut is_spaced = false;
        for (offset, record) in filled_records(&text[start..], delimiter) {
            let record = record.map_err(|why| fail(offset, &why))?;
            if width == 0 {
                width = record.len();
                is_spaced = width > 1 && record.iter().skip(1).all(|name| name.starts_with(' '));
                table.columns = record.iter().map(|name| name.trim().to_owned()).collect();
                // Spreadsheets also save unused columns that were once formatted.
                while table.columns.pop_if(|name| name.is_empty()).is_some() {}
                check_columns(&table.columns).map_err(|why| fail(offset, &why))?;
                continue;
            }
            let record = match is_spaced {
                true => without_padding(&record).ok_or_else(|| fail(offset, &SPACED_QUOTE))?,
                false => record,
            };
            let row = row_text(record.iter().take(table.columns.len()));
            if let Some(why) = table.row_problem(&record, width, &row) {
                return Err(fail(offset, &why));
            }
            table.rows.push(&row);
        }
        table.rows = table.rows.shrunk();
        Ok(table)
    }

    fn row_problem(&self, record: &StringRecord, width: usize, row: &str) -> Option<String> {
        let mut extra = record.iter().enumerate().skip(self.columns.len());
        if record.len() != width {
            Some(format!(
                "expected {width} values, as in the header, but found {}; the first row must name the columns, and a value with the delimiter needs quotes",
                record.len()
            ))
        } else if let Some((position, _)) = extra.find(|(_, value)| !value.trim().is_empty()) {
            Some(format!(
                "column {} has a value but no name; name every column in the first row",
                position + 1
            ))
        } else if row.len() > limits::LINE_MAX {
            Some(format!(
                "the row is longer than {} KiB",
                limits::LINE_MAX >> 10
            ))
        } else if self.rows.len() == limits::LISTED_MAX {
            Some(format!(
                "more than {} rows; split the file",
                limits::LISTED_MAX
            ))
        } else if self.rows.bytes() + row.len() > limits::LINES_BYTES_MAX {
            let max_mib = limits::LINES_BYTES_MAX >> 20;
            Some(format!("more than {max_mib} MiB of rows; split the file"))
        } else {
            None
        }
    }
}

/// Removes the spaces after the delimiters of a file that was typed as `a, b`. Returns `None` if they
/// kept the parser from recognising a quote.
fn without_padding(record: &StringRecord) -> Option<StringRecord> {
    let each = record.iter().enumerate().map(|(position, value)| {
        let trimmed = value.trim_start_matches(' ');
        match position == 0 || trimmed.len() == value.len() {
            true => Some(value),
            false => (!trimmed.starts_with('"')).then_some(trimmed),
        }
    });
    each.collect()
}

/// The records that have a value.
fn filled_records(
    text: &str,
    delimiter: u8,
) -> impl Iterator<Item = (usize, Result<StringRecord, QuotingError>)> {
    let is_blank = |record: &StringRecord| record.iter().all(|value| value.trim().is_empty());
    RecordReader::new(text, delimiter)
        .filter(move |(_, record)| !record.as_ref().is_ok_and(is_blank))
}

/// The delimiter of Excel's `sep=;` line, and the offset at which that line ends.
fn declared_delimiter(text: &str) -> Option<(u8, usize)> {
    let line = text.split(['\r', '\n']).next()?;
    let (key, rest) = line.trim_matches('"').split_once('=')?;
    let delimiter = rest.bytes().next().filter(u8::is_ascii)?;
    let is_declaration = key.eq_ignore_ascii_case("sep") && rest.bytes().all(|it| it == delimiter);
    is_declaration.then_some((delimiter, line.len()))
}

/// The delimiters that split the first record.
fn header_delimiters(text: &str) -> Vec<u8> {
    let splits = |delimiter: &u8| {
        let header = filled_records(text, *delimiter).next();
        header.is_some_and(|(_, record)| record.is_ok_and(|it| it.len() > 1))
    };
    DELIMITERS.into_iter().filter(splits).collect()
}

/// Whether the first lines of a list read as a header of names and rows of the same width.
pub fn looks_like_table(lines: &Lines) -> bool {
    let sample = Vec::from_iter(lines.iter().take(20)).join("\n");
    let is_name = |name: &String| name.starts_with(char::is_alphabetic) && !name.contains('/');
    MapTable::read(sample.as_bytes()).is_ok_and(|table| {
        table.columns.len() > 1 && table.columns.iter().all(is_name) && !table.rows.is_empty()
    })
}
