//! The beams of a sweep as rows: which, in what order, with which columns. The same for the table and for CSV.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use clap::Args;
use prism_api::{BeamStatus, BeamView, SweepView};
use prism_spec::{BeamRow, Columns};
use prism_types::{Millis, Reason, nearest, telling_with};
use serde_json::{Map, Value};

use crate::exit::Failure;
use crate::output::{Column, Out, Table, human, written};
use crate::verb::job;

/// Fields of results that a table has unless it is told which.
const FIELDS_SHOWN: usize = 8;
/// Names of what every beam has.
const OWN: [&str; 5] = ["index", "beam", "runner", "status", "time"];

/// How the rows are made.
#[derive(Args, Debug, Default, PartialEq, Eq)]
pub struct ShownArgs {
    /// Order the beams by this parameter or field of their results: the objective's best first, of others the smallest; `-NAME` the reverse
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    sort: Option<String>,
    /// Only these parameters and fields of results
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
}

/// A beam that is over, or one that is not with its latest metrics.
struct Row<'a> {
    index: u32,
    runner: &'a str,
    point: &'a Map<String, Value>,
    status: String,
    result: Option<&'a Value>,
    over: Option<&'a BeamView>,
}

impl Row<'_> {
    fn field(&self, name: &str) -> Option<&Value> {
        self.result?.get(name)
    }

    /// Those that can be best come first, then those that may become it.
    fn class(&self) -> u8 {
        match self.over.map(|beam| beam.status) {
            Some(BeamStatus::Done | BeamStatus::EarlyStopped) => 0,
            None => 1,
            Some(BeamStatus::Failed | BeamStatus::Cancelled) => 2,
        }
    }

    fn value(&self, name: &str) -> Option<Value> {
        let found = self.point.get(name).or(self.field(name)).cloned();
        let found = found.or_else(|| match name {
            "index" | "beam" => Some(self.index.into()),
            "runner" => Some(self.runner.into()),
            "status" => Some(self.status.as_str().into()),
            "time" => self.over?.wall_ms.map(Value::from),
            _ => None,
        });
        found.filter(|value| !value.is_null())
    }
}

/// The rows and their columns.
pub(super) struct Beams<'a> {
    sweep: &'a SweepView,
    rows: Vec<Row<'a>>,
    parameters: Vec<&'a str>,
    fields: Vec<&'a str>,
    are_chosen: bool,
}

impl<'a> Beams<'a> {
    pub fn of(sweep: &'a SweepView, shown: &'a ShownArgs) -> Result<Self, Failure> {
        let over = sweep.completed.iter().map(|b| Row {
            index: b.index,
            runner: &b.runner,
            point: &b.point,
            status: b.status.to_string(),
            result: b.result.as_ref(),
            over: Some(b),
        });
        let others = sweep.pending.iter().map(|b| Row {
            index: b.index,
            runner: &b.runner,
            point: &b.point,
            status: b.status.clone(),
            result: b.metrics.as_ref(),
            over: None,
        });
        let rows: Vec<Row<'a>> = over.chain(others).collect();
        let results = rows.iter().filter_map(|row| row.result?.as_object());
        let fields = sweep
            .objective
            .iter()
            .map(|o| &o.metric)
            .chain(results.flat_map(Map::keys));
        let mut seen = BTreeSet::new();
        let mut beams = Self {
            sweep,
            parameters: sweep.parameters.iter().map(String::as_str).collect(),
            fields: fields
                .map(String::as_str)
                .filter(|name| seen.insert(*name))
                .collect(),
            are_chosen: !shown.columns.is_empty(),
            rows,
        };
        let sort = shown
            .sort
            .as_deref()
            .map(|name| (name.trim_start_matches('-'), name.starts_with('-')));
        let chosen = shown.columns.iter().map(|name| name.trim());
        chosen
            .clone()
            .chain(sort.map(|(name, _)| name))
            .try_for_each(|name| beams.knows(name))?;
        if beams.are_chosen {
            let chosen = chosen
                .filter(|n| !OWN.contains(n) || seen.contains(n) || beams.parameters.contains(n));
            (beams.parameters, beams.fields) =
                chosen.partition(|name| beams.parameters.contains(name));
        }
        beams.sort(sort);
        Ok(beams)
    }

    fn knows(&self, name: &str) -> Result<(), Failure> {
        let all = || {
            self.parameters
                .iter()
                .chain(&self.fields)
                .chain(&OWN)
                .copied()
        };
        if all().any(|known| known == name) || self.sweep.completed.is_empty() {
            return Ok(());
        }
        let near =
            nearest(name, all()).map_or(String::new(), |near| format!("; did you mean {near}?"));
        Err(Failure::usage(format!(
            "no beam has a parameter or result called {name}{near}"
        )))
    }

    /// By the objective, and before that by a name, which may be reversed.
    fn sort(&mut self, mut by: Option<(&str, bool)>) {
        if let Some(objective) = &self.sweep.objective {
            let reversed = by
                .take_if(|(name, _)| *name == objective.metric)
                .is_some_and(|(_, r)| r);
            let falling = (objective.direction == "maximize") != reversed;
            let value = |row: &Row<'_>| {
                row.field(&objective.metric)
                    .filter(|v| number(v).is_some())
                    .cloned()
            };
            self.rows.sort_by(|a, b| {
                a.class()
                    .cmp(&b.class())
                    .then_with(|| order(value(a), value(b), falling))
            });
        }
        if let Some((name, falling)) = by {
            self.rows
                .sort_by(|a, b| order(a.value(name), b.value(name), falling));
        }
    }

    /// Those that have begun, and how many fields of results it leaves out.
    pub fn table(&self) -> (Table, usize) {
        // Results often repeat their parameters.
        let repeats = |name: &str| {
            self.parameters.contains(&name)
                && self.rows.iter().all(|row| {
                    row.field(name)
                        .zip(row.point.get(name))
                        .is_none_or(|(a, b)| order(Some(a.clone()), Some(b.clone()), false).is_eq())
                })
        };
        let mut fields: Vec<&str> = self
            .fields
            .iter()
            .copied()
            .filter(|name| !repeats(name))
            .collect();
        let hidden = if self.are_chosen {
            0
        } else {
            fields.len().saturating_sub(FIELDS_SHOWN)
        };
        fields.truncate(fields.len() - hidden);
        let runners = self.sweep.runners.len() > 1;
        let troubled = self
            .sweep
            .completed
            .iter()
            .any(|b| b.status == BeamStatus::Failed);
        let named = |name: &str, of: &str, is_taken: bool| match is_taken || OWN.contains(&name) {
            true => format!("{of}.{name}"),
            false => name.to_owned(),
        };
        let objective = self.sweep.objective.as_ref().map(|o| o.metric.as_str());
        let is_number = |name: &str| {
            Some(name) == objective
                && self
                    .rows
                    .iter()
                    .filter_map(|r| r.field(name))
                    .all(|v| v.is_null() || number(v).is_some())
        };
        let mut columns = vec![("beam".to_owned(), Column::Right)];
        columns.extend(runners.then(|| ("runner".to_owned(), Column::Cut)));
        columns.extend(
            self.parameters
                .iter()
                .map(|p| (named(p, "point", false), Column::Right)),
        );
        columns.push(("status".to_owned(), Column::Whole));
        columns.extend(fields.iter().map(|f| {
            (
                named(f, "result", self.parameters.contains(f)),
                if is_number(f) {
                    Column::Whole
                } else {
                    Column::Cut
                },
            )
        }));
        columns.push(("time".to_owned(), Column::Right));
        columns.extend(troubled.then(|| ("why".to_owned(), Column::Cut)));
        let mut table = Table::with(columns);
        let has_begun = |row: &&Row<'_>| {
            row.over
                .map_or(row.status == "running" || row.result.is_some(), |beam| {
                    beam.attempt > 0
                })
        };
        for row in self.rows.iter().filter(has_begun) {
            let mut cells = vec![row.index.to_string()];
            cells.extend(runners.then(|| row.runner.to_owned()));
            cells.extend(
                self.parameters
                    .iter()
                    .map(|p| row.point.get(*p).map_or(String::new(), job::exact)),
            );
            cells.push(row.status.clone());
            cells.extend(
                fields
                    .iter()
                    .map(|f| row.field(f).map_or(String::new(), job::scalar)),
            );
            let time = row.over.and_then(|beam| beam.wall_ms);
            cells.push(time.map_or(String::new(), |ms| human::duration(Millis(ms))));
            let failed = row.over.filter(|beam| beam.status == BeamStatus::Failed);
            let told =
                failed.and_then(|b| Some(why(b.reason?, b.message.as_deref().unwrap_or_default())));
            cells.extend(troubled.then(|| told.unwrap_or_default()));
            table.row(cells);
        }
        (table, hidden)
    }

    /// Prints all, with the columns that the API's CSV has.
    pub fn csv(&self, out: &Out) -> Result<(), Failure> {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let has_reasons = self
            .sweep
            .completed
            .iter()
            .any(|beam| beam.reason.is_some());
        let columns = Columns::fixed(
            owned(&self.parameters),
            owned(&self.fields),
            self.sweep.runners.len() > 1,
            has_reasons,
        );
        // Lines end as those of every other program here.
        let print =
            |line: String| out.foreign(format!("{}\n", line.trim_end_matches("\r\n")).as_bytes());
        print(columns.header())?;
        self.rows.iter().try_for_each(|row| {
            print(columns.row(&BeamRow {
                index: row.index,
                runner: row.runner.to_owned(),
                point: written::json(&Value::Object(row.point.clone())),
                status: row.status.clone(),
                reason: row.over.and_then(|beam| Some(beam.reason?.to_string())),
                result: row.result.map(|result| written::json(result).into()),
            }))
        })
    }
}

/// Why a task failed, in a line.
pub(super) fn why(reason: Reason, message: &str) -> String {
    format!("{reason}: {}", telling_with(Some(reason), None, message))
}

/// Numbers, then texts; what is not there comes last either way.
fn order(a: Option<Value>, b: Option<Value>, falling: bool) -> Ordering {
    let (Some(a), Some(b)) = (&a, &b) else {
        return b.is_some().cmp(&a.is_some());
    };
    let rising = match (number(a), number(b)) {
        (Some(a), Some(b)) => a.total_cmp(&b),
        (None, None) => job::exact(a).cmp(&job::exact(b)),
        (a, b) => return b.is_some().cmp(&a.is_some()),
    };
    if falling { rising.reverse() } else { rising }
}

/// A metric as the server takes it: also as text, and as a list of one.
fn number(value: &Value) -> Option<f64> {
    let number = match value {
        Value::Array(one) if one.len() == 1 => number(&one[0]),
        Value::String(text) => written::number(text).unwrap_or(text).trim().parse().ok(),
        other => other.as_f64(),
    };
    number.filter(|n| n.is_finite()).map(|n| n + 0.0)
}
