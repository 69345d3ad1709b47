//! Reads and writes single CSV records.

use csv::{Reader, ReaderBuilder, StringRecord};

/// A quote is not closed, or text follows a closing quote.
#[derive(Debug, thiserror::Error)]
#[error(
    "a value that starts with a quote must end with one; write a quote inside a quoted value as \"\""
)]
pub(crate) struct QuotingError;

/// Yields the records of a text, each with its byte offset. Skips empty lines.
pub(super) struct RecordReader<'a> {
    text: &'a str,
    delimiter: u8,
    reader: Reader<&'a [u8]>,
}

impl<'a> RecordReader<'a> {
    pub fn new(text: &'a str, delimiter: u8) -> Self {
        let reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(delimiter)
            .from_reader(text.as_bytes());
        Self {
            text,
            delimiter,
            reader,
        }
    }

    /// Whether `source` starts with exactly these values. The parser accepts any input: an unclosed
    /// quote would swallow the following rows, and `"a" b` would lose its quotes.
    fn is_faithful(&self, record: &StringRecord, source: &str) -> bool {
        let rest = record.iter().try_fold(source, |rest, value| {
            let rest = match rest.starts_with('"') {
                true => rest.strip_prefix(&in_quotes(value))?,
                false => rest.strip_prefix(value)?,
            };
            Some(
                rest.strip_prefix(char::from(self.delimiter))
                    .unwrap_or(rest),
            )
        });
        rest.is_some()
    }
}

impl Iterator for RecordReader<'_> {
    type Item = (usize, Result<StringRecord, QuotingError>);

    fn next(&mut self) -> Option<Self::Item> {
        let from = usize::try_from(self.reader.position().byte()).ok()?;
        let source = self.text.get(from..)?.trim_start_matches(['\r', '\n']);
        let offset = self.text.len() - source.len();
        let mut record = StringRecord::new();
        match self.reader.read_record(&mut record) {
            Ok(false) => None,
            Ok(true) if self.is_faithful(&record, source) => Some((offset, Ok(record))),
            Ok(true) | Err(_) => Some((offset, Err(QuotingError))),
        }
    }
}

fn in_quotes(value: &str) -> String {
    format!("\"{}\"", value.replace('"', "\"\""))
}

/// Writes a row in its stored form.
pub(super) fn row_text<'a>(values: impl Iterator<Item = &'a str>) -> String {
    let each = values.map(
        |value| match value.contains([',', '"', '\r', '\n', '\u{feff}']) {
            true => in_quotes(value),
            false => value.to_owned(),
        },
    );
    Vec::from_iter(each).join(",")
}

/// Reads a row in its stored form.
pub(crate) fn parse_row(line: &str) -> Result<Vec<String>, QuotingError> {
    if !line.contains(['"', '\r', '\n']) {
        // Building a parser would cost more than the rest of a task's expansion.
        return Ok(line.split(',').map(str::to_owned).collect());
    }
    let mut records = RecordReader::new(line, b',');
    match (records.next(), records.next()) {
        (Some((_, record)), None) => Ok(record?.iter().map(str::to_owned).collect()),
        _ => Err(QuotingError),
    }
}
