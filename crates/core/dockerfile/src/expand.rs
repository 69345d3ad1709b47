//! Expands variables and removes quotes, by the Dockerfile's subset of shell syntax.

use std::iter::Peekable;
use std::str::Chars;

use crate::error::{DockerfileError, Result, invalid};
use crate::variables::VariableScope;
use crate::wildcard::{PatternDialect, WildcardPattern, boundaries};

const MAX_DEPTH: usize = 32;

pub(crate) fn expand_word(text: &str, escape: char, scope: &mut VariableScope) -> Result<String> {
    WordExpander {
        chars: text.chars().peekable(),
        escape,
        quotes: true,
        depth: 0,
        scope,
    }
    .until(&[], false)
}

/// In a heredoc, quotes are ordinary characters.
pub(crate) fn expand_heredoc(text: &str, scope: &mut VariableScope) -> Result<String> {
    WordExpander {
        chars: text.chars().peekable(),
        escape: '\\',
        quotes: false,
        depth: 0,
        scope,
    }
    .until(&[], false)
}

struct WordExpander<'a> {
    chars: Peekable<Chars<'a>>,
    escape: char,
    quotes: bool,
    depth: usize,
    scope: &'a mut VariableScope,
}

impl WordExpander<'_> {
    /// Reads up to one of `stops` or the end. A pattern keeps its escapes.
    fn until(&mut self, stops: &[char], is_pattern: bool) -> Result<String> {
        let mut text = String::new();
        while let Some(c) = self.chars.next_if(|c| !stops.contains(c)) {
            match c {
                '$' => text.push_str(&self.variable()?),
                '"' | '\'' if self.quotes => text.push_str(&self.quoted(c)?),
                _ if c == self.escape => {
                    text.extend(is_pattern.then_some('\\'));
                    text.extend(self.chars.next());
                }
                _ => text.push(c),
            }
        }
        Ok(text)
    }

    fn quoted(&mut self, quote: char) -> Result<String> {
        let mut text = String::new();
        loop {
            match self.chars.next().ok_or_else(|| unclosed(quote))? {
                c if c == quote => return Ok(text),
                c if quote == '\'' => text.push(c),
                '$' => text.push_str(&self.variable()?),
                c if c == self.escape => text.push(
                    self.chars
                        .next_if(|next| ['"', '$', c].contains(next))
                        .unwrap_or(c),
                ),
                c => text.push(c),
            }
        }
    }

    fn skip(&mut self, c: char) -> bool {
        self.chars.next_if_eq(&c).is_some()
    }

    fn name(&mut self) -> String {
        if let Some(special) = self.chars.next_if(|c| "@*#?-$!".contains(*c)) {
            return special.to_string();
        }
        let numeric = self.chars.peek().is_some_and(char::is_ascii_digit);
        let mut name = String::new();
        while let Some(c) = self
            .chars
            .next_if(|c| c.is_ascii_digit() || (!numeric && (c.is_alphabetic() || *c == '_')))
        {
            name.push(c);
        }
        name
    }

    /// Reads the text after `$`.
    fn variable(&mut self) -> Result<String> {
        let braced = self.skip('{');
        let name = self.name();
        if name.is_empty() {
            return if braced {
                Err(invalid("`${` needs a variable name"))
            } else {
                Ok("$".to_owned())
            };
        }
        if !braced || self.skip('}') {
            return Ok(self.scope.get(&name)?.unwrap_or_default());
        }
        if self.depth == MAX_DEPTH {
            return Err(invalid(format!(
                "variables are nested more than {MAX_DEPTH} deep"
            )));
        }
        self.depth += 1;
        let colon = self.skip(':');
        let value = match self.chars.next().ok_or_else(|| unclosed('}'))? {
            operator @ ('-' | '+' | '?') => self.conditional(&name, operator, colon)?,
            operator @ ('#' | '%' | '/') if !colon => self.edited(&name, operator)?,
            other => {
                return Err(invalid(format!(
                    "`{other}` is not a valid modifier of the variable {name}"
                )));
            }
        };
        self.depth -= 1;
        Ok(value)
    }

    fn last_operand(&mut self) -> Result<String> {
        let word = self.until(&['}'], false)?;
        if self.skip('}') {
            Ok(word)
        } else {
            Err(unclosed('}'))
        }
    }

    fn conditional(&mut self, name: &str, operator: char, colon: bool) -> Result<String> {
        let word = self.last_operand()?;
        let value = self
            .scope
            .get(name)?
            .filter(|value| !(colon && value.is_empty()));
        match (operator, value) {
            ('+', Some(_)) | ('-', None) => Ok(word),
            ('?', None) if word.is_empty() => Err(invalid(format!("{name} needs a value"))),
            ('?', None) => Err(invalid(format!("{name} needs a value: {word}"))),
            (_, value) => Ok(value.unwrap_or_default()),
        }
    }

    /// Removes a prefix or a suffix, or replaces matches.
    fn edited(&mut self, name: &str, operator: char) -> Result<String> {
        let doubled = self.skip(operator);
        let stops: &[char] = if operator == '/' { &['/', '}'] } else { &['}'] };
        let text = self.until(stops, true)?;
        self.skip('/');
        let replacement = self.last_operand()?;
        let pattern = WildcardPattern::parse(&text, PatternDialect::Variable)
            .ok_or_else(|| invalid(format!("`{text}` is not a valid pattern")))?;
        let value = self.scope.get(name)?.unwrap_or_default();
        let scans = if operator != '#' && text.contains('*') {
            value.len()
        } else {
            1
        };
        let per_start = scans
            .saturating_mul(text.len())
            .saturating_add(replacement.len());
        self.scope.charge(per_start.saturating_mul(value.len()))?;
        Ok(match operator {
            '#' => {
                let ends = pattern.prefixes(&value);
                let end = if doubled { ends.last() } else { ends.first() };
                value[end.copied().unwrap_or(0)..].to_owned()
            }
            '%' => {
                let mut starts = boundaries(&value).filter(|&at| pattern.matches(&value[at..]));
                let start = if doubled {
                    starts.next()
                } else {
                    starts.next_back()
                };
                value[..start.unwrap_or(value.len())].to_owned()
            }
            _ => replace(&value, &pattern, &replacement, doubled),
        })
    }
}

fn replace(mut rest: &str, pattern: &WildcardPattern, replacement: &str, all: bool) -> String {
    let mut text = String::new();
    while let Some(c) = rest.chars().next() {
        if let Some(end @ 1..) = pattern.prefixes(rest).pop() {
            text.push_str(replacement);
            rest = &rest[end..];
            if !all {
                break;
            }
        } else {
            text.push(c);
            rest = &rest[c.len_utf8()..];
        }
    }
    text.push_str(rest);
    text
}

fn unclosed(c: char) -> DockerfileError {
    invalid(format!("a closing {c} is missing"))
}
