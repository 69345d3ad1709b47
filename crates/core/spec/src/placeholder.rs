//! Substitutes `{name}` in commands. `{{name}}` gives a literal `{name}`; `${name}` and other braces are unchanged.

use prism_types::nearest;

/// Placeholders that every sweep has in addition to its parameters.
pub(crate) const BUILTIN_PLACEHOLDERS: [&str; 4] = [
    "index",
    "runner",
    crate::beam::ARGS,
    crate::beam::ARGS_NO_HYPHENS,
];

/// A segment of a template.
pub(crate) enum TemplatePart<'a> {
    Text(&'a str),
    Name(&'a str),
    Escaped(&'a str),
}

pub(crate) fn pieces(text: &str) -> impl Iterator<Item = TemplatePart<'_>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let rest = text.get(at..).filter(|r| !r.is_empty())?;
        let mut from = 0;
        while let Some(open) = rest[from..].find('{').map(|i| i + from) {
            let shell = rest[..open].ends_with('$') || (open == 0 && text[..at].ends_with('$'));
            let (name, length, escaped) = match (name_in(&rest[open..]), &rest[open + 1..]) {
                (Some(name), _) => (name, name.len() + 2, false),
                (None, inner) => match name_in(inner) {
                    Some(name) if inner[name.len() + 2..].starts_with('}') => {
                        (name, name.len() + 4, true)
                    }
                    _ => {
                        from = open + 1;
                        continue;
                    }
                },
            };
            if shell {
                from = open + length;
                continue;
            }
            if open > 0 {
                at += open;
                return Some(TemplatePart::Text(&rest[..open]));
            }
            at += length;
            return Some(if escaped {
                TemplatePart::Escaped(name)
            } else {
                TemplatePart::Name(name)
            });
        }
        at = text.len();
        Some(TemplatePart::Text(rest))
    })
}

/// Returns `name` if the text starts with `{name}`.
fn name_in(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('{')?;
    let end = inner.find(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c))?;
    // Metric names can contain any character, as in `val/loss` or `mAP@50`.
    let end = match inner[..end].contains(crate::best::BEST_SEPARATOR) {
        true => inner.find(['{', '}', '\n'])?,
        false => end,
    };
    let name = &inner[..end];
    let ok = inner[end..].starts_with('}')
        && (name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            || name.contains(crate::best::BEST_SEPARATOR));
    ok.then_some(name)
}

/// Whether a name has no `.` or `-`. Other names, such as Python's `{args.lr}`, are placeholders
/// only if they have a value.
pub(crate) fn is_word(name: &str) -> bool {
    !name.contains(['.', '-'])
}

/// The placeholder names in a text.
pub fn names(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).filter_map(|piece| match piece {
        TemplatePart::Name(name) => Some(name),
        TemplatePart::Text(_) | TemplatePart::Escaped(_) => None,
    })
}

/// Substitutes placeholders, leaving those without a value unchanged. With `strict`, `{{name}}` is
/// unescaped even if `name` has no value.
pub fn fill(text: &str, strict: bool, value: impl Fn(&str) -> Option<String>) -> String {
    if !text.contains('{') {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len());
    for piece in pieces(text) {
        match piece {
            TemplatePart::Text(text) => out.push_str(text),
            TemplatePart::Name(name) => match value(name) {
                Some(value) => out.push_str(&value),
                None => out.extend(["{", name, "}"]),
            },
            TemplatePart::Escaped(name) if strict && is_word(name) || value(name).is_some() => {
                out.extend(["{", name, "}"]);
            }
            TemplatePart::Escaped(name) => out.extend(["{{", name, "}}"]),
        }
    }
    out
}

/// The length in bytes after substitution, given the length of each value.
pub(crate) fn length(text: &str, value: impl Fn(&str) -> Option<usize>) -> usize {
    let lengths = pieces(text).map(|piece| match piece {
        TemplatePart::Text(text) => text.len(),
        TemplatePart::Name(name) => value(name).unwrap_or(name.len() + 2),
        TemplatePart::Escaped(name) => name.len() + 4,
    });
    lengths.sum()
}

/// Rejects a placeholder that is neither built in nor a parameter of the sweep.
pub fn check(text: &str, parameters: &[&str]) -> Result<(), String> {
    for name in names(text) {
        let compound_names = parameters.iter().copied().filter(|known| !is_word(known));
        let is_foreign = !is_word(name) && nearest(name, compound_names).is_none();
        if parameters.contains(&name) || BUILTIN_PLACEHOLDERS.contains(&name) || is_foreign {
            continue;
        }
        let known = || parameters.iter().copied().chain(BUILTIN_PLACEHOLDERS);
        let hint = match nearest(name, known()) {
            Some(near) => format!("did you mean {{{near}}}?"),
            None => format!("expected one of {}", known().collect::<Vec<_>>().join(", ")),
        };
        return Err(format!(
            "the command uses {{{name}}}, which is not a parameter; {hint} (write {{{{{name}}}}} for literal braces)"
        ));
    }
    Ok(())
}
