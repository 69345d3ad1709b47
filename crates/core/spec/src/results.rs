//! Renders sweep results as JSON and CSV. Numbers keep their original text: `3.10` may be a version, and a seed may
//! have 128 bits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use crate::values::{fields, unquoted};
use crate::{ChosenPoint, SweepWork};

/// One beam and its outcome.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BeamRow {
    /// Task index.
    pub index: u32,
    /// Runner name.
    pub runner: String,
    /// The parameter values, as a JSON object.
    pub point: String,
    /// The status reported to clients.
    pub status: String,
    /// Why the beam did not complete, if applicable.
    pub reason: Option<String>,
    /// The result as a JSON object, if any.
    pub result: Option<Arc<str>>,
}

impl SweepWork {
    /// Creates a beam's row with no outcome yet, or `None` if the task is not a beam. In an
    /// adaptive search, the point is empty unless `chosen` is given.
    pub fn row(&self, index: u32, chosen: Option<&ChosenPoint>) -> Option<BeamRow> {
        let (_, runner) = self.beam(index)?;
        let point = chosen.map(|c| c.point.to_string()).or_else(|| {
            self.seeded_point(index)
                .map(|point| crate::values::object(&point))
        });
        Some(BeamRow {
            index,
            runner: self.runners.get(runner as usize)?.name.clone(),
            point: point.unwrap_or_else(|| "{}".to_owned()),
            ..BeamRow::default()
        })
    }
}

/// Columns that are neither parameters nor results.
const BUILTIN_COLUMNS: [&str; 4] = ["index", "runner", "status", "reason"];
/// Maximum number of columns. Results are limited to 64 KiB, so few sweeps come close.
const COLUMNS_MAX: usize = 10_000;

/// The results have too many different fields for one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooWide;

impl std::fmt::Display for TooWide {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the results have more than {COLUMNS_MAX} different fields, too many for a table; request JSON instead"
        )
    }
}

/// The columns of a table: `index, runner, parameters…, status, result fields…, reason`. Omits the
/// runner if there is only one, and the reason if no row has one. All rows must be scanned before
/// the first is written.
#[derive(Clone, Debug, Default)]
pub struct Columns {
    parameters: Vec<String>,
    fields: Vec<String>,
    known: BTreeSet<String>,
    runner: Option<String>,
    has_runners: bool,
    has_reasons: bool,
}

impl Columns {
    /// Creates the columns for a sweep with these parameters and this objective metric.
    pub fn new(parameters: impl IntoIterator<Item = String>, metric: Option<&str>) -> Self {
        let mut columns = Self {
            parameters: parameters.into_iter().collect(),
            ..Self::default()
        };
        // The objective is always the first result column.
        columns.add(metric);
        columns
    }

    fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        for name in names {
            if !self.known.contains(name) {
                self.known.insert(name.to_owned());
                self.fields.push(name.to_owned());
            }
        }
    }

    /// Adds the columns that a row needs.
    ///
    /// # Errors
    /// Fails if there are too many columns.
    pub fn scan_row(&mut self, row: &BeamRow) -> Result<(), TooWide> {
        let first = self.runner.get_or_insert_with(|| row.runner.clone());
        self.has_runners |= *first != row.runner;
        self.has_reasons |= row.reason.is_some();
        let fields = fields(row.result.as_deref().unwrap_or_default());
        self.add(fields.iter().map(|(name, _)| &**name));
        match self.fields.len() > COLUMNS_MAX {
            true => Err(TooWide),
            false => Ok(()),
        }
    }

    /// Formats the header line. A name that collides with another column gets a prefix.
    pub fn header(&self) -> String {
        let mut taken: BTreeSet<&str> = BUILTIN_COLUMNS.into();
        taken.extend(self.parameters.iter().map(String::as_str));
        let unique_name = |field: &String| {
            let mut name = field.clone();
            while taken.contains(&*name) || name != *field && self.known.contains(&name) {
                name.insert_str(0, "result.");
            }
            name
        };
        let mut cells = vec!["index".to_owned()];
        cells.extend(self.has_runners.then(|| "runner".to_owned()));
        cells.extend(
            self.parameters
                .iter()
                .map(|name| match BUILTIN_COLUMNS.contains(&&**name) {
                    true => format!("point.{name}"),
                    false => name.clone(),
                }),
        );
        cells.push("status".to_owned());
        cells.extend(self.fields.iter().map(unique_name));
        cells.extend(self.has_reasons.then(|| "reason".to_owned()));
        line(&cells)
    }

    /// Formats a row as a CSV line.
    pub fn row(&self, row: &BeamRow) -> String {
        let cells_of = |object: &str, names: &[String]| {
            let fields: BTreeMap<String, &str> = fields(object).into_iter().collect();
            let cell = |name| fields.get(name).map_or(String::new(), |text| cell(text));
            names.iter().map(cell).collect::<Vec<_>>()
        };
        let mut cells = vec![row.index.to_string()];
        cells.extend(self.has_runners.then(|| row.runner.clone()));
        cells.extend(cells_of(&row.point, &self.parameters));
        cells.push(row.status.clone());
        cells.extend(cells_of(
            row.result.as_deref().unwrap_or_default(),
            &self.fields,
        ));
        cells.extend(
            self.has_reasons
                .then(|| row.reason.clone().unwrap_or_default()),
        );
        line(&cells)
    }
}

/// Joins cells into a line that ends with CRLF, as RFC 4180 requires.
fn line(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| csv_cell(cell)).collect();
    cells.join(",") + "\r\n"
}

/// Escapes a CSV cell. Quotes it if it has a comma, quote or line break, and prefixes an apostrophe
/// if a spreadsheet would evaluate it as a formula.
pub fn csv_cell(text: &str) -> String {
    let visible =
        text.trim_matches(|c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}');
    // Rust also parses `inf` and `nan`, which a spreadsheet treats as names.
    let is_number =
        || visible.parse::<f64>().is_ok() && visible.contains(|c: char| c.is_ascii_digit());
    let is_formula = match visible.chars().next() {
        Some('+' | '-') => visible != "-" && !is_number(),
        // East Asian spreadsheets accept the full-width signs too.
        Some('=' | '@' | '\u{ff1d}' | '\u{ff20}' | '\u{ff0b}' | '\u{ff0d}') => true,
        _ => false,
    };
    let prefix = if is_formula { "'" } else { "" };
    match text.contains([',', '"', '\r', '\n']) {
        true => format!("\"{prefix}{}\"", text.replace('"', "\"\"")),
        false => format!("{prefix}{text}"),
    }
}

/// The names and values of a JSON object. Strings lose their quotes; other values keep their spelling.
pub fn field_texts(object: &str) -> Vec<(String, String)> {
    let fields = fields(object).into_iter();
    fields.map(|(name, json)| (name, unquoted(json))).collect()
}

/// Formats a JSON value for a cell: strings lose their quotes, null is empty, and other values are unchanged.
fn cell(json: &str) -> String {
    match json {
        "null" => String::new(),
        other => unquoted(other),
    }
}

/// A row as clients and aggregates see it: `{index, runner, point, status, result, reason}`.
pub fn row_json(row: &BeamRow) -> String {
    let text = |text: &str| Value::from(text).to_string();
    let reason = row.reason.as_deref().map(text);
    format!(
        "{{\"index\":{},\"runner\":{},\"point\":{},\"status\":{},\"result\":{}{}}}",
        row.index,
        text(&row.runner),
        row.point,
        text(&row.status),
        row.result.as_deref().unwrap_or("null"),
        reason.map_or(String::new(), |reason| format!(",\"reason\":{reason}")),
    )
}
