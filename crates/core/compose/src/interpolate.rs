//! Substitution of `$NAME` and `${NAME...}`. Substituted values are never scanned again.

use std::collections::BTreeMap;

use crate::budget::{LoadState, NODE_BYTES, check_depth};
use crate::error::Result;
use crate::{ComposeError, ComposeNode, ErrorKind, NodeValue, SourceLocation, WarningKind};

pub(crate) type VariableMap = BTreeMap<String, String>;

/// Interpolates every string value of a tree, but no keys.
pub(crate) fn interpolate_tree(
    node: &mut ComposeNode,
    env: &VariableMap,
    state: &mut LoadState,
) -> Result<()> {
    let mut keys = Vec::new();
    interpolate_node(node, env, state, &mut keys).map_err(|error| {
        keys.reverse();
        match keys.is_empty() {
            true => error,
            false => error.in_key(&keys.join(".")),
        }
    })
}

/// On failure, `keys` receives the path of the faulty value, innermost key first.
fn interpolate_node(
    node: &mut ComposeNode,
    env: &VariableMap,
    state: &mut LoadState,
    keys: &mut Vec<String>,
) -> Result<()> {
    match &mut node.value {
        NodeValue::String(text) if text.contains('$') => {
            let lookup = |name: &str| env.get(name).map(String::as_str);
            *text = VariableExpander {
                lookup: &lookup,
                state,
                at: &node.location,
                env_key: None,
            }
            .expand(text)?;
        }
        NodeValue::List(items) => {
            for item in items {
                interpolate_node(item, env, state, keys)?;
            }
        }
        NodeValue::Map(map) => {
            for (key, value) in map {
                interpolate_node(value, env, state, keys)
                    .inspect_err(|_| keys.push(key.clone()))?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Expands the variables of one value.
pub(crate) struct VariableExpander<'a, 'v> {
    pub lookup: &'a dyn Fn(&str) -> Option<&'v str>,
    pub state: &'a mut LoadState,
    pub at: &'a SourceLocation,
    /// The key being defined, if the value is in an env file.
    pub env_key: Option<&'a str>,
}

impl<'v> VariableExpander<'_, 'v> {
    pub fn expand(&mut self, text: &str) -> Result<String> {
        self.nested(text, 0)
    }

    fn nested(&mut self, mut text: &str, depth: usize) -> Result<String> {
        check_depth(depth, "`${...}`", self.at)?;
        self.state.charge(text.len(), self.at)?;
        let mut output = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            output.push_str(before);
            if let Some(body) = rest.strip_prefix('{') {
                let end = closing_brace(body).ok_or_else(|| self.malformed())?;
                output.push_str(&self.braced(&body[..end], depth)?);
                text = &body[end + 1..];
                continue;
            }
            let (name, after) = split_name(rest);
            text = after;
            if name.is_empty() {
                output.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
            } else if let Some(key) = self.env_key {
                // The name is probably part of a password, so the warning omits it.
                let message = format!(
                    "`$` in the value of {key} starts a variable; use single quotes to keep it"
                );
                self.state
                    .warn(WarningKind::DollarExpanded, self.at, message);
                output.push_str(self.value(name)?.unwrap_or_default());
            } else {
                output.push_str(&self.braced(name, depth)?);
            }
        }
        Ok(output + text)
    }

    pub fn value(&mut self, name: &str) -> Result<Option<&'v str>> {
        let value = (self.lookup)(name);
        self.state
            .charge(NODE_BYTES + value.map_or(0, str::len), self.at)?;
        self.state.variables.insert(name.to_owned());
        if value.is_none() && self.env_key.is_none() {
            self.state
                .unset
                .entry(name.to_owned())
                .or_insert_with(|| self.at.clone());
        }
        Ok(value)
    }

    fn braced(&mut self, body: &str, depth: usize) -> Result<String> {
        let (name, rest) = split_name(body);
        if name.is_empty() {
            return Err(self.malformed());
        }
        let value = self.value(name)?;
        if rest.is_empty() {
            if value.is_none() {
                self.state.warn(
                    WarningKind::UnsetVariable,
                    self.at,
                    format!("variable {name} is not set; an empty string is used"),
                );
            }
            return Ok(value.unwrap_or_default().to_owned());
        }
        let (value, rest) = match rest.strip_prefix(':') {
            Some(rest) => (value.filter(|value| !value.is_empty()), rest),
            None => (value, rest),
        };
        let (operator, argument) = rest.split_at_checked(1).ok_or_else(|| self.malformed())?;
        match (operator, value) {
            ("-" | "?", Some(value)) => Ok(value.to_owned()),
            ("-", None) | ("+", Some(_)) => self.nested(argument, depth + 1),
            ("+", None) => Ok(String::new()),
            ("?", None) => {
                let reason = self.nested(argument, depth + 1)?;
                let reason = if reason.is_empty() {
                    "set it in .env"
                } else {
                    &reason
                };
                Err(self.at.error(
                    ErrorKind::MissingVariable,
                    format!("required variable {name} has no value: {reason}"),
                ))
            }
            _ => Err(self.malformed()),
        }
    }

    fn malformed(&self) -> ComposeError {
        self.at.error(
            ErrorKind::Syntax,
            "invalid `${...}` expression; write `$$` for a literal `$`",
        )
    }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(
        text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
            .unwrap_or(text.len()),
    )
}

/// Finds the matching brace, or the last one if a default contains an unmatched `{`.
fn closing_brace(body: &str) -> Option<usize> {
    let mut open = 1;
    let matching = body.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    });
    matching.or_else(|| body.rfind('}'))
}
