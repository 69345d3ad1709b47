//! Substitutes `{name}` in commands. `{{name}}` gives a literal `{name}`; `${name}` and other braces are unchanged.

use prism_types::nearest;

/// Words that sweeps know besides their parameters.
pub(crate) const SWEEP_WORDS: [&str; 4] = [
    "index",
    "runner",
    crate::beam::ARGS,
    crate::beam::ARGS_NO_HYPHENS,
];

/// One piece of a text.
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

/// The name of a text that starts with `{name}`.
fn name_in(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('{')?;
    let end = inner.find(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c))?;
    // A metric may be called anything: `val/loss`, `mAP@50`.
    let end = match inner[..end].contains(crate::best::BEST) {
        true => inner.find(['{', '}', '\n'])?,
        false => end,
    };
    let name = &inner[..end];
    let ok = inner[end..].starts_with('}')
        && (name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            || name.contains(crate::best::BEST));
    ok.then_some(name)
}

/// Whether a name is one word. Others in braces, such as `{args.lr}` of Python, are ours only where they have a value.
pub(crate) fn is_word(name: &str) -> bool {
    !name.contains(['.', '-'])
}

/// The names in braces that a text has.
pub fn names(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).filter_map(|piece| match piece {
        TemplatePart::Name(name) => Some(name),
        TemplatePart::Text(_) | TemplatePart::Escaped(_) => None,
    })
}

/// Puts values in. A name without a value stays as it is; with `strict` escapes are undone for every name.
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

/// Bytes of a text after values of these lengths were put in.
pub(crate) fn length(text: &str, value: impl Fn(&str) -> Option<usize>) -> usize {
    let lengths = pieces(text).map(|piece| match piece {
        TemplatePart::Text(text) => text.len(),
        TemplatePart::Name(name) => value(name).unwrap_or(name.len() + 2),
        TemplatePart::Escaped(name) => name.len() + 4,
    });
    lengths.sum()
}

/// Refuses a placeholder that is none of a sweep's parameters.
pub fn check(text: &str, parameters: &[&str]) -> Result<(), String> {
    for name in names(text) {
        let longer = parameters.iter().copied().filter(|known| !is_word(known));
        let is_foreign = !is_word(name) && nearest(name, longer).is_none();
        if parameters.contains(&name) || SWEEP_WORDS.contains(&name) || is_foreign {
            continue;
        }
        let known = || parameters.iter().copied().chain(SWEEP_WORDS);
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
