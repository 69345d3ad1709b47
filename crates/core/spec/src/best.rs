//! Substitutes a sweep's best values, such as `{search.best.lr}`, into a dependent job's commands and environment.

use std::collections::{BTreeMap, BTreeSet};

use crate::expand::fill_command;
use crate::job::{JobSpec, Work};
use crate::placeholder::{BUILTIN_PLACEHOLDERS, fill, names};
use crate::results::BeamRow;
use crate::values::{get, hoist_metric, unquoted, values};

/// Between the sweep and what is wanted of it.
pub(crate) const BEST: &str = ".best.";
/// Before a field of the result.
const RESULT: &str = "result.";

/// One such placeholder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BestRef {
    /// The name of the sweep.
    pub sweep: String,
    /// What is wanted of its best beam.
    pub name: String,
}

impl std::fmt::Display for BestRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{{{}{BEST}{}}}", self.sweep, self.name)
    }
}

impl BestRef {
    fn read(placeholder: &str) -> Option<Self> {
        let (sweep, name) = placeholder.split_once(BEST)?;
        Some(Self {
            sweep: sweep.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Whether the best beam of a sweep can have it, which is known before that has run.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self, of: &JobSpec) -> Result<(), String> {
        let sweep = of
            .sweep()
            .and_then(|sweep| Some((sweep, sweep.objective.as_ref()?)));
        let (sweep, objective) = sweep.ok_or_else(|| {
            format!(
                "{self}: {} is not a sweep with an objective, so it has no best beam",
                self.sweep
            )
        })?;
        let mut known = sweep.parameters();
        known.extend([&objective.metric, "index", "runner"].map(str::to_owned));
        known.extend(of.checkpoints.as_ref().map(|_| "checkpoint".to_owned()));
        if known.contains(&self.name) || self.name.starts_with(RESULT) {
            return Ok(());
        }
        let hint = match prism_types::nearest(&self.name, known.iter().map(String::as_str)) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("expected {} or {RESULT}FIELD", known.join(", ")),
        };
        Err(format!(
            "{self}: {} has no parameter {}; {hint}",
            self.sweep, self.name
        ))
    }

    /// Its value by the best beam, which has this checkpoint.
    ///
    /// # Errors
    /// When there is none, or that lacks it.
    pub fn value(
        &self,
        best: Option<&BeamRow>,
        checkpoint: Option<String>,
    ) -> Result<String, String> {
        let best = best.ok_or_else(|| {
            format!(
                "{self} has no value: no beam of {} completed with its metric",
                self.sweep
            )
        })?;
        let field = |object: &str, name: &str| {
            get(&values(&hoist_metric(object.to_owned(), name)), name).map(unquoted)
        };
        let found = field(&best.point, &self.name).or_else(|| match &*self.name {
            "index" => Some(best.index.to_string()),
            "runner" => Some(best.runner.clone()),
            "checkpoint" => checkpoint,
            name => match name.strip_prefix(RESULT) {
                Some(name) => field(best.result.as_deref()?, name),
                // The objective is a number, also where it was printed as a list of one.
                None => field(best.result.as_deref()?, name)
                    .map(|n| n.trim_matches(['[', ']', '"']).to_owned()),
            },
        });
        found.ok_or_else(|| {
            format!(
                "{self} has no value: the best beam ({}) has no such parameter, and its result (the last object it printed) has no such field",
                best.index
            )
        })
    }
}

impl JobSpec {
    /// Those that its commands and variables have.
    pub fn best_refs(&self) -> BTreeSet<BestRef> {
        let texts: Box<dyn Iterator<Item = &String>> = match &self.work {
            Work::Array { command, .. } | Work::Map { command, .. } => Box::new(command.iter()),
            Work::List { tasks } => Box::new(
                tasks
                    .iter()
                    .flat_map(|t| t.command.iter().chain(t.env.values())),
            ),
            Work::Sweep(sweep) => {
                let last = sweep.aggregate.iter().flat_map(|a| &a.command);
                Box::new(sweep.runners.iter().flat_map(|r| &r.command).chain(last))
            }
        };
        let texts = texts
            .chain(self.env.values())
            .filter(|text| text.contains(BEST));
        texts
            .flat_map(|text| names(text))
            .filter_map(BestRef::read)
            .collect()
    }

    /// One that stands among the values of its space or list, where none is put in.
    pub fn best_ref_in_space(&self) -> Option<BestRef> {
        let sweep = self.sweep()?;
        let choices = sweep
            .space
            .iter()
            .flat_map(|(_, dimension)| match dimension {
                crate::Dimension::Choice(values) => &values[..],
                _ => &[],
            });
        let listed = sweep.plan().into_iter().flat_map(|plan| &plan.given);
        choices
            .chain(listed)
            .flat_map(|text| names(text))
            .find_map(BestRef::read)
    }

    /// Puts values in their places.
    pub fn fill_best(&mut self, values: &BTreeMap<BestRef, String>) {
        let value = |name: &str| values.get(&BestRef::read(name)?).cloned();
        // Commands are filled once more for each task, which is to leave braces in a value alone.
        let mut later = self.sweep().map_or_else(
            || vec!["index".to_owned()],
            |sweep| {
                [
                    sweep.parameters(),
                    BUILTIN_PLACEHOLDERS.map(str::to_owned).into(),
                ]
                .concat()
            },
        );
        later.extend(matches!(self.work, Work::Map { .. }).then(|| "item".to_owned()));
        let escape = |name: &str| {
            later
                .iter()
                .any(|known| known == name)
                .then(|| format!("{{{{{name}}}}}"))
        };
        let escaped = |name: &str| Some(fill(&value(name)?, false, escape));
        let command = |command: &mut Vec<String>| *command = fill_command(command, false, escaped);
        let env = |env: &mut BTreeMap<String, String>| {
            env.values_mut()
                .for_each(|text| *text = fill(text, false, value));
        };
        env(&mut self.env);
        match &mut self.work {
            Work::Array { command: own, .. } | Work::Map { command: own, .. } => command(own),
            Work::List { tasks } => {
                for task in tasks {
                    command(&mut task.command);
                    env(&mut task.env);
                }
            }
            Work::Sweep(sweep) => {
                sweep
                    .runners
                    .iter_mut()
                    .for_each(|r| command(&mut r.command));
                sweep
                    .aggregate
                    .iter_mut()
                    .for_each(|a| command(&mut a.command));
            }
        }
    }
}
