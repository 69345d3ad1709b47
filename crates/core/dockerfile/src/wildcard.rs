//! Wildcard patterns. Matching tracks all positions at once, so it never backtracks.

use std::iter::Peekable;
use std::str::Chars;

/// Reports whether a source of `COPY` is a pattern.
pub fn has_wildcard(pattern: &str) -> bool {
    pattern.contains(['*', '?', '['])
}

/// Matches like Go's `filepath.Match`. A malformed pattern matches nothing.
pub fn wildcard_matches(pattern: &str, path: &str) -> bool {
    WildcardPattern::parse(pattern, PatternDialect::Path)
        .is_some_and(|pattern| pattern.matches(path))
}

/// Like [`wildcard_matches`], but `**` matches any number of directories.
pub fn recursive_wildcard_matches(pattern: &str, path: &str) -> bool {
    WildcardPattern::parse(pattern, PatternDialect::Recursive)
        .is_some_and(|pattern| pattern.matches(path))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PatternDialect {
    Path,
    Recursive,
    /// As in `${NAME#pattern}`: slashes and brackets are ordinary characters.
    Variable,
}

#[derive(Debug, Clone)]
enum PatternToken {
    Literal(String),
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
    WithinName,
    Directories,
    Anything,
}

#[derive(Debug, Clone)]
pub(crate) struct WildcardPattern(Vec<PatternToken>);

impl WildcardPattern {
    pub fn parse(text: &str, dialect: PatternDialect) -> Option<Self> {
        let is_path = dialect != PatternDialect::Variable;
        let mut tokens: Vec<PatternToken> = Vec::new();
        let mut chars = text.chars().peekable();
        while let Some(c) = chars.next() {
            let token = match c {
                '*' if !is_path => PatternToken::Anything,
                '*' if dialect == PatternDialect::Recursive && chars.peek() == Some(&'*') => {
                    chars.next();
                    let slash = chars.next_if_eq(&'/').is_some();
                    // Docker treats `**.log` as a suffix.
                    let suffix = !slash && tokens.is_empty() && !has_wildcard(&text[2..]);
                    if suffix || chars.peek().is_none() {
                        PatternToken::Anything
                    } else {
                        PatternToken::Directories
                    }
                }
                '*' => PatternToken::WithinName,
                '?' => PatternToken::Class {
                    negated: true,
                    ranges: if is_path {
                        vec![('/', '/')]
                    } else {
                        Vec::new()
                    },
                },
                '[' if is_path => class(&mut chars)?,
                _ => {
                    let c = if c == '\\' { chars.next()? } else { c };
                    if let Some(PatternToken::Literal(literal)) = tokens.last_mut() {
                        literal.push(c);
                        continue;
                    }
                    PatternToken::Literal(c.to_string())
                }
            };
            tokens.push(token);
        }
        Some(Self(tokens))
    }

    pub fn matches(&self, text: &str) -> bool {
        self.prefixes(text).last() == Some(&text.len())
    }

    /// The lengths of the prefixes of `text` that match, in ascending order.
    pub fn prefixes(&self, text: &str) -> Vec<usize> {
        let mut positions = vec![0];
        for token in &self.0 {
            if positions.is_empty() {
                break;
            }
            positions = token.advance(text, &positions);
        }
        positions
    }
}

impl PatternToken {
    fn advance(&self, text: &str, starts: &[usize]) -> Vec<usize> {
        let mut ends: Vec<usize> = Vec::new();
        for &start in starts {
            let rest = &text[start..];
            match self {
                Self::Literal(literal) => ends.extend(
                    rest.starts_with(literal.as_str())
                        .then_some(start + literal.len()),
                ),
                Self::Class { negated, ranges } => {
                    let accepts = |c: &char| {
                        ranges.iter().any(|&(low, high)| (low..=high).contains(c)) != *negated
                    };
                    ends.extend(
                        rest.chars()
                            .next()
                            .filter(accepts)
                            .map(|c| start + c.len_utf8()),
                    );
                }
                Self::Directories => {
                    // The first start reaches every later slash.
                    ends.extend(rest.match_indices('/').map(|(at, _)| start + at + 1));
                    ends.extend_from_slice(starts);
                    ends.sort_unstable();
                    ends.dedup();
                    break;
                }
                _ if ends.last().is_some_and(|&last| start <= last) => {}
                Self::WithinName => {
                    let name = &rest[..rest.find('/').unwrap_or(rest.len())];
                    ends.extend(boundaries(name).map(|at| start + at));
                }
                Self::Anything => ends.extend(boundaries(rest).map(|at| start + at)),
            }
        }
        ends
    }
}

/// The offset of each character, and the end.
pub(crate) fn boundaries(text: &str) -> impl DoubleEndedIterator<Item = usize> {
    text.char_indices().map(|(at, _)| at).chain([text.len()])
}

fn class(chars: &mut Peekable<Chars<'_>>) -> Option<PatternToken> {
    let negated = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        let low = class_member(chars)?;
        let high = match chars.next_if_eq(&'-') {
            Some(_) => class_member(chars)?,
            None => low,
        };
        ranges.push((low, high));
        if chars.next_if_eq(&']').is_some() {
            return Some(PatternToken::Class { negated, ranges });
        }
    }
}

fn class_member(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    match chars.next()? {
        '\\' => chars.next(),
        ']' | '-' => None,
        c => Some(c),
    }
}
