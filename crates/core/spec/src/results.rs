//! Renders sweep results as JSON and CSV. Numbers keep their original text: `3.10` may be a version, and a seed may
//! have 128 bits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use crate::values::{fields, plain};
use crate::{ChosenPoint, SweepWork};

/// One beam and what became of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BeamRow {
    /// Index of its task.
    pub index: u32,
    /// Name of its runner.
    pub runner: String,
    /// Its point: a JSON object.
    pub point: String,
    /// Its state, as clients see it.
    pub status: String,
    /// Why it did not complete, if it did not.
    pub reason: Option<String>,
    /// Its result, if it has one: a JSON object.
    pub result: Option<Arc<str>>,
}

impl SweepWork {
    /// A beam of which nothing is known yet; `None` for another task. In a search that learns its point is empty until one is `chosen`.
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
const OWN: [&str; 4] = ["index", "runner", "status", "reason"];
/// Most columns of one table. A result has at most 64 KiB, so that few sweeps come near it.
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

/// The columns of a table: `index, runner, parameters…, status, fields of the results…, reason`. The runner is left out when there is only one,
/// and the reason when no row has any. All rows are seen once before the first is written.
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
    /// Those of a sweep with these parameters, whose objective names this field.
    pub fn new(parameters: impl IntoIterator<Item = String>, metric: Option<&str>) -> Self {
        let mut columns = Self {
            parameters: parameters.into_iter().collect(),
            ..Self::default()
        };
        // It is the first of them, whichever beam has it.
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

    /// Adds what a row has.
    ///
    /// # Errors
    /// When there are too many.
    pub fn see(&mut self, row: &BeamRow) -> Result<(), TooWide> {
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

    /// The first line. A field of a result that has the name of another column is told apart from it.
    pub fn header(&self) -> String {
        let mut taken: BTreeSet<&str> = OWN.into();
        taken.extend(self.parameters.iter().map(String::as_str));
        let named = |field: &String| {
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
                .map(|name| match OWN.contains(&&**name) {
                    true => format!("point.{name}"),
                    false => name.clone(),
                }),
        );
        cells.push("status".to_owned());
        cells.extend(self.fields.iter().map(named));
        cells.extend(self.has_reasons.then(|| "reason".to_owned()));
        line(&cells)
    }

    /// The line of a row.
    pub fn row(&self, row: &BeamRow) -> String {
        let of = |object: &str, names: &[String]| {
            let fields: BTreeMap<String, &str> = fields(object).into_iter().collect();
            let cell = |name| fields.get(name).map_or(String::new(), |text| cell(text));
            names.iter().map(cell).collect::<Vec<_>>()
        };
        let mut cells = vec![row.index.to_string()];
        cells.extend(self.has_runners.then(|| row.runner.clone()));
        cells.extend(of(&row.point, &self.parameters));
        cells.push(row.status.clone());
        cells.extend(of(row.result.as_deref().unwrap_or_default(), &self.fields));
        cells.extend(
            self.has_reasons
                .then(|| row.reason.clone().unwrap_or_default()),
        );
        line(&cells)
    }
}

/// By RFC 4180, lines end with CR LF.
fn line(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| csv_cell(cell)).collect();
    cells.join(",") + "\r\n"
}

/// A text as a cell of CSV: in quotes if it has a comma, quote or line end, and behind an apostrophe if a spreadsheet would run it.
pub fn csv_cell(text: &str) -> String {
    // Numbers and flags begin with a sign too, and call nothing.
    let is_formula = match text.trim_start().chars().next() {
        Some('=') => true,
        Some('+') => text.trim().parse::<f64>().is_err(),
        Some('-' | '@') => text.contains(['(', '|', '!']),
        _ => false,
    };
    let mark = if is_formula { "'" } else { "" };
    match text.contains([',', '"', '\r', '\n']) {
        true => format!("\"{mark}{}\"", text.replace('"', "\"\"")),
        false => format!("{mark}{text}"),
    }
}

/// The names and values of a JSON object. Strings lose their quotes; other values keep their spelling.
pub fn field_texts(object: &str) -> Vec<(String, String)> {
    let fields = fields(object).into_iter();
    fields.map(|(name, json)| (name, plain(json))).collect()
}

/// A JSON value in a cell: texts without quotes, nothing for null, and all else as it is.
fn cell(json: &str) -> String {
    match json {
        "null" => String::new(),
        other => plain(other),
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
