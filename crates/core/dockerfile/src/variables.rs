//! The values of `ARG` and `ENV` at one point of a Dockerfile.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::{Result, invalid, unsupported};
use crate::expand::expand_word;
use crate::syntax::ParsedInstruction;

/// Bounds memory and time: a few lines that each double a variable would exhaust both.
const MAX_EXPANDED_BYTES: usize = 32 << 20;

pub(crate) fn check_cost(bytes: usize) -> Result<()> {
    if bytes > MAX_EXPANDED_BYTES {
        return Err(unsupported(format!(
            "expanding the Dockerfile takes more than {} MiB; use shorter variables",
            MAX_EXPANDED_BYTES >> 20
        )));
    }
    Ok(())
}

#[derive(Debug, Clone, Default)]
pub(crate) struct VariableScope {
    pub values: BTreeMap<String, String>,
    /// The base image has not been read, so it may define any variable.
    pub base_unknown: bool,
    /// The current instruction used a value that the unread base image may change.
    pub guessed: bool,
    /// The bytes produced or scanned so far, including those of parent stages.
    pub cost: usize,
    /// The variables whose values do not depend on the base image.
    pub certain: BTreeSet<String>,
}

impl VariableScope {
    pub fn charge(&mut self, bytes: usize) -> Result<()> {
        self.cost = self.cost.saturating_add(bytes);
        check_cost(self.cost)
    }

    pub fn get(&mut self, name: &str) -> Result<Option<String>> {
        self.guessed |= self.base_unknown && !self.certain.contains(name);
        let value = self.values.get(name).cloned();
        self.charge(value.as_ref().map_or(0, String::len))?;
        Ok(value)
    }

    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        if name.is_empty() || name.contains('=') {
            return Err(invalid(format!("`{name}` is not a valid variable name")));
        }
        if value.contains('\0') {
            return Err(invalid(format!(
                "the value of {name} contains a NUL character"
            )));
        }
        if self.guessed {
            self.certain.remove(name);
        } else {
            self.certain.insert(name.to_owned());
        }
        self.values.insert(name.to_owned(), value.to_owned());
        self.charge(name.len() + value.len())
    }

    /// Applies `ARG`: a supplied value overrides the default, which overrides a global argument.
    pub fn declare(
        &mut self,
        instruction: &ParsedInstruction,
        supplied: &BTreeMap<String, String>,
        globals: &BTreeMap<String, String>,
    ) -> Result<()> {
        for word in &instruction.words {
            let (name, default) = match word.split_once('=') {
                Some((name, default)) => (name, Some(default)),
                None => (word.as_str(), None),
            };
            let name = expand_word(name, instruction.escape, self)?;
            let value = match (supplied.get(&name), default) {
                (Some(value), _) => Some(value.clone()),
                (None, Some(default)) => Some(expand_word(default, instruction.escape, self)?),
                (None, None) => globals.get(&name).cloned(),
            };
            if let Some(value) = value {
                self.set(&name, &value)?;
            }
        }
        Ok(())
    }
}
