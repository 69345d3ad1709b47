//! The format of `.env`, `env_file` and `label_file`. Errors never quote a value.

use crate::budget::{LoadState, NODE_BYTES, check_length};
use crate::error::Result;
use crate::interpolate::VariableExpander;
use crate::{ComposeNode, ErrorKind, NodeMap, SourceLocation};

/// An env file to parse.
pub(crate) struct EnvFile<'a> {
    pub path: &'a str,
    pub text: &'a str,
    /// With `format: raw`, quotes and `$` are ordinary characters.
    pub raw: bool,
}

impl EnvFile<'_> {
    /// Adds the file's entries to `entries`. Variables come from `outer`, then from `entries`.
    pub fn parse<'v>(
        &self,
        outer: &dyn Fn(&str) -> Option<&'v str>,
        entries: &mut NodeMap,
        state: &mut LoadState,
    ) -> Result<()> {
        let file = SourceLocation::whole_file(self.path);
        let (mut rest, mut line) = (self.text, 1);
        while !rest.is_empty() {
            let start = rest;
            rest = rest.trim_start_matches(is_blank);
            if rest.is_empty() || rest.starts_with(['#', '\n']) {
                take_line(&mut rest);
            } else {
                let at = file.with_line(line);
                state.charge(2 * NODE_BYTES, &at)?;
                let key = take_key(&mut rest, self.raw, &at)?;
                let lookup = |name: &str| outer(name).or_else(|| entries.get(name)?.as_str());
                let mut expander = VariableExpander {
                    lookup: &lookup,
                    state,
                    at: &at,
                    env_key: Some(key),
                };
                let value = match rest.strip_prefix(['=', ':']) {
                    Some(after) => {
                        rest = after;
                        Some(if self.raw {
                            take_line(&mut rest).to_owned()
                        } else {
                            take_value(&mut rest, &mut expander)?
                        })
                    }
                    None => expander.value(key)?.map(str::to_owned),
                };
                if let Some(value) = value {
                    entries.insert(key.to_owned(), ComposeNode::new(value.into(), at));
                }
            }
            line += start[..start.len() - rest.len()].matches('\n').count();
        }
        Ok(())
    }
}

fn is_blank(c: char) -> bool {
    c.is_whitespace() && c != '\n'
}

fn take_line<'a>(rest: &mut &'a str) -> &'a str {
    let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
    *rest = after;
    line
}

fn take_key<'a>(rest: &mut &'a str, raw: bool, at: &SourceLocation) -> Result<&'a str> {
    let end = rest
        .find(|c| c == '=' || c == '\n' || (c == ':' && !raw))
        .unwrap_or(rest.len());
    let key = rest[..end].trim_end();
    *rest = &rest[end..];
    let key = key
        .strip_prefix("export")
        .filter(|key| key.starts_with(is_blank))
        .unwrap_or(key)
        .trim_start();
    let allowed = |c: char| c.is_alphanumeric() || "_.-[]".contains(c) || (raw && !is_blank(c));
    if key.is_empty() || !key.chars().all(allowed) {
        return Err(at.error(
            ErrorKind::Syntax,
            "expected NAME=VALUE, with only letters, digits, `_`, `.` and `-` in the name",
        ));
    }
    check_length(key, "a variable name", at)?;
    Ok(key)
}

fn take_value(rest: &mut &str, expander: &mut VariableExpander<'_, '_>) -> Result<String> {
    *rest = rest.trim_start_matches(is_blank);
    let mut chars = rest.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        let line = take_line(rest);
        return expander.expand(
            line.split_once(" #")
                .map_or(line, |(value, _)| value)
                .trim_end(),
        );
    };
    let mut value = String::new();
    while let Some(c) = chars.next() {
        if c == quote {
            *rest = chars.as_str();
            return if quote == '"' {
                expander.expand(&value)
            } else {
                Ok(value)
            };
        }
        if c != '\\' {
            value.push(c);
            continue;
        }
        match chars.next() {
            Some(next) if next == quote => value.push(quote),
            Some(next) if quote == '"' => unescape(next, &mut chars, &mut value),
            Some(next) => value.extend(['\\', next]),
            None => break,
        }
    }
    Err(expander.at.error(
        ErrorKind::Syntax,
        format!("the value has no closing {quote}"),
    ))
}

fn unescape(escape: char, rest: &mut std::str::Chars<'_>, value: &mut String) {
    let octal = rest
        .as_str()
        .get(..3)
        .and_then(|digits| u8::from_str_radix(digits, 8).ok());
    match (escape, octal) {
        ('$', _) => value.push_str("$$"),
        ('0', Some(code)) => {
            value.push(code.into());
            rest.nth(2);
        }
        _ => match "abfnrtv\\".find(escape) {
            Some(index) => value.push(b"\x07\x08\x0c\n\r\t\x0b\\"[index].into()),
            None => value.extend(['\\', escape]),
        },
    }
}
