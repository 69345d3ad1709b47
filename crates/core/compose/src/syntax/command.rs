//! Splits a string command into arguments, without a shell.

use crate::budget::{LoadState, NODE_BYTES};
use crate::error::Result;
use crate::{ComposeNode, WarningKind};

pub(crate) fn expand(node: &mut ComposeNode, state: &mut LoadState) -> Result<()> {
    let Some(text) = node.as_str() else {
        return Ok(());
    };
    let at = &node.location;
    state.charge(text.split_ascii_whitespace().count() * NODE_BYTES, at)?;
    let (words, operator) = split(text).ok_or_else(|| {
        at.invalid("the command has a stray quote, parenthesis or backslash; write it as a list")
    })?;
    if let Some(operator) = operator {
        let message =
            format!("the command ends at `{operator}` because no shell runs it; use sh -c '...'");
        state.warn(WarningKind::CommandTruncated, at, message);
    }
    node.value = Vec::from_iter(words.into_iter().map(|word| node.derive(word))).into();
    Ok(())
}

/// Splits a command into arguments. `None` if it has a stray quote or a shell operator.
pub fn split_command(text: &str) -> Option<Vec<String>> {
    let (words, operator) = split(text)?;
    operator.is_none().then_some(words)
}

/// Returns the words, and the shell operator that ended them early.
fn split(text: &str) -> Option<(Vec<String>, Option<String>)> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let (mut quote, mut operator) = (None, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (_, '\\') if quote != Some('\'') => {
                word.get_or_insert_default().push(match chars.next()? {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                })
            }
            (Some(end @ ('"' | '\'')), _) if c == end => quote = None,
            (Some(end), _) => {
                word.get_or_insert_default().push(c);
                quote = quote.filter(|_| c != end);
            }
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, ';' | '&' | '|' | '<' | '>') => {
                // A number before `>` is a file descriptor, not an argument.
                word.take_if(|word| c == '>' && word.starts_with(|c: char| c.is_ascii_digit()));
                operator = Some(
                    [c].into_iter()
                        .chain(chars.next().filter(|next| *next == c))
                        .collect(),
                );
                break;
            }
            (None, _) => {
                let word = word.get_or_insert_default();
                quote = match c {
                    '`' => Some('`'),
                    '(' if word.ends_with('$') => Some(')'),
                    '(' | ')' => return None,
                    _ => None,
                };
                word.push(c);
            }
        }
    }
    words.extend(word);
    quote.is_none().then_some((words, operator))
}
