//! Derives placeholders and variables from a table's column names, and checks their use.

use std::collections::BTreeMap;

use prism_types::nearest;

use crate::error::{FieldLocation, SpecError, quoted};
use crate::placeholder::{is_word, names};

const COLUMNS_MAX: usize = 256;
/// Maximum length of a column's name, in bytes.
const NAME_MAX: usize = 256;

/// Why a header cannot name a task's values. Columns are numbered from 1.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("expected 1 to {COLUMNS_MAX} columns, found {0}")]
    Count(usize),
    #[error("column {0} has no name; name every column in the first row")]
    Empty(usize),
    #[error("the name of column {0} is longer than {NAME_MAX} bytes")]
    TooLong(usize),
    #[error(
        "columns {first} and {second} are both named {name}, ignoring case and punctuation; rename one"
    )]
    Duplicate {
        first: usize,
        second: usize,
        name: String,
    },
}

/// A name that is valid as a placeholder: `Sample ID` becomes `Sample_ID`.
fn placeholder(name: &str, position: usize) -> String {
    let parts = name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let word = Vec::from_iter(parts.filter(|part| !part.is_empty())).join("_");
    match word.chars().next() {
        None => format!("column_{}", position + 1),
        Some(first) if first.is_ascii_digit() => format!("_{word}"),
        Some(_) => word,
    }
}

pub(super) fn variable(name: &str, position: usize) -> String {
    let word = placeholder(name, position).to_ascii_uppercase();
    format!("PRISM_COLUMN_{word}")
}

/// The placeholder of each column.
pub(crate) fn placeholder_names(columns: &[String]) -> impl Iterator<Item = String> {
    let numbered = columns.iter().enumerate();
    numbered.map(|(position, name)| placeholder(name, position))
}

/// The position of the column that the placeholder `{name}` selects.
pub(crate) fn find_column(columns: &[String], name: &str) -> Option<usize> {
    let exact = columns.iter().position(|column| column == name);
    exact.or_else(|| placeholder_names(columns).position(|word| word == name))
}

pub(crate) fn check_columns(columns: &[String]) -> Result<(), HeaderError> {
    if !(1..=COLUMNS_MAX).contains(&columns.len()) {
        return Err(HeaderError::Count(columns.len()));
    }
    let mut seen = BTreeMap::new();
    for (position, name) in columns.iter().enumerate() {
        let number = position + 1;
        if name.trim().is_empty() {
            return Err(HeaderError::Empty(number));
        }
        if name.len() > NAME_MAX {
            return Err(HeaderError::TooLong(number));
        }
        if let Some(first) = seen.insert(variable(name, position), number) {
            return Err(HeaderError::Duplicate {
                first,
                second: number,
                name: quoted(name),
            });
        }
    }
    Ok(())
}

/// Rejects a placeholder that would reach the program as literal text.
pub(crate) fn check_placeholders(
    command: &[String],
    columns: &[String],
    at: &FieldLocation,
) -> Result<(), SpecError> {
    let known = Vec::from_iter(placeholder_names(columns));
    for argument in command {
        for (column, word) in columns.iter().zip(&known) {
            let written = format!("{{{column}}}");
            let is_valid = names(&written).eq([column.as_str()]);
            // Braces around a number or a symbol are more likely a regular expression or a format.
            if !is_valid && column.contains(char::is_alphabetic) && argument.contains(&written) {
                return Err(at.error(format!(
                    "{written} is not a valid placeholder; write {{{word}}} for that column"
                )));
            }
        }
        for name in names(argument) {
            let near = nearest(name, known.iter().map(String::as_str));
            let is_foreign = !is_word(name) && near.is_none();
            if is_foreign
                || ["index", "item"].contains(&name)
                || find_column(columns, name).is_some()
            {
                continue;
            }
            let hint = match near {
                Some(near) => format!("did you mean {{{near}}}?"),
                None => format!("the columns are {}", known.join(", ")),
            };
            return Err(at.error(format!(
                "the command uses {{{name}}}, which is not a column; {hint} (write {{{{{name}}}}} for literal braces)"
            )));
        }
    }
    Ok(())
}
