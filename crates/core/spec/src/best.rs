//! Substitutes a sweep's best values, such as `{search.best.lr}`, into a dependent job's commands and environment.

use std::collections::{BTreeMap, BTreeSet};

use crate::expand::fill_command;
use crate::job::{JobSpec, Work};
use crate::placeholder::{BUILTIN_PLACEHOLDERS, fill, names};
use crate::results::BeamRow;
use crate::values::{get, hoist_metric, unquoted, values};

/// Separates the sweep name from the value name in a placeholder.
pub(crate) const BEST_SEPARATOR: &str = ".best.";
/// Prefix that selects a field of the beam's result.
const RESULT_PREFIX: &str = "result.";

/// A `{SWEEP.best.NAME}` placeholder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BestRef {
    /// The name of the sweep.
    pub sweep: String,
    /// The value to read from the best beam (trial), such as a parameter name.
    pub name: String,
}

impl std::fmt::Display for BestRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{{{}{BEST_SEPARATOR}{}}}", self.sweep, self.name)
    }
}

impl BestRef {
    fn parse(placeholder: &str) -> Option<Self> {
        let (sweep, name) = placeholder.split_once(BEST_SEPARATOR)?;
        Some(Self {
            sweep: sweep.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Validates the placeholder against the sweep's spec, before the sweep runs.
    ///
    /// # Errors
    /// Fails if the job is not a sweep with an objective, or the name is unknown.
    pub fn check(&self, spec: &JobSpec) -> Result<(), String> {
        let sweep = spec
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
        known.extend(spec.checkpoints.as_ref().map(|_| "checkpoint".to_owned()));
        if known.contains(&self.name) || self.name.starts_with(RESULT_PREFIX) {
            return Ok(());
        }
        let hint = match prism_types::nearest(&self.name, known.iter().map(String::as_str)) {
            Some(near) => format!("did you mean {near}?"),
            None => format!("expected {} or {RESULT_PREFIX}FIELD", known.join(", ")),
        };
        Err(format!(
            "{self}: {} has no parameter {}; {hint}",
            self.sweep, self.name
        ))
    }

    /// Resolves the placeholder from the best beam and its checkpoint.
    ///
    /// # Errors
    /// Fails if there is no best beam or it lacks the value.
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
            name => match name.strip_prefix(RESULT_PREFIX) {
                Some(name) => field(best.result.as_deref()?, name),
                // The objective is a number, even if it was printed as a one-element list.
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
    /// Returns the best-value placeholders in the job's commands and environment.
    pub fn best_refs(&self) -> BTreeSet<BestRef> {
        let texts: Box<dyn Iterator<Item = &String>> = match &self.work {
            Work::Array { command, .. } | Work::Map { command, .. } => Box::new(command.iter()),
            Work::List { tasks } => Box::new(
                tasks
                    .iter()
                    .flat_map(|t| t.command.iter().chain(t.env.values())),
            ),
            Work::Sweep(sweep) => {
                let aggregate_args = sweep.aggregate.iter().flat_map(|a| &a.command);
                Box::new(
                    sweep
                        .runners
                        .iter()
                        .flat_map(|r| &r.command)
                        .chain(aggregate_args),
                )
            }
        };
        let texts = texts
            .chain(self.env.values())
            .filter(|text| text.contains(BEST_SEPARATOR));
        texts
            .flat_map(|text| names(text))
            .filter_map(BestRef::parse)
            .collect()
    }

    /// Finds a best-value placeholder in the search space or point list, where substitution is not supported.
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
            .find_map(BestRef::parse)
    }

    /// Replaces best-value placeholders with `values`.
    pub fn fill_best(&mut self, values: &BTreeMap<BestRef, String>) {
        let value = |name: &str| values.get(&BestRef::parse(name)?).cloned();
        // Commands are expanded again for each task, so escape any placeholders inside the values.
        let mut task_placeholders = self.sweep().map_or_else(
            || vec!["index".to_owned()],
            |sweep| {
                [
                    sweep.parameters(),
                    BUILTIN_PLACEHOLDERS.map(str::to_owned).into(),
                ]
                .concat()
            },
        );
        task_placeholders.extend(matches!(self.work, Work::Map { .. }).then(|| "item".to_owned()));
        task_placeholders.extend(crate::table::placeholder_names(&self.project.columns));
        task_placeholders.extend(self.project.columns.iter().cloned());
        let escape = |name: &str| {
            task_placeholders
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
            Work::Array { command: args, .. } | Work::Map { command: args, .. } => command(args),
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
