//! Reads numeric constants from source text, so that they can stay private and xtask need not
//! depend on their crates.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::repo::TextFile;

/// The supported constructors, and their units in milliseconds or bytes.
const CONSTRUCTORS: [(&str, u64); 5] = [
    ("Duration::from_secs(", 1_000),
    ("Duration::from_millis(", 1),
    ("Millis(", 1),
    ("Bytes::mib(", 1 << 20),
    ("Bytes(", 1),
];

/// Returns the value of the only constant called `name` in `scope`, which is a directory or the
/// path of a file without its extension.
pub fn value(sources: &[TextFile], scope: &Path, name: &str) -> Result<u64> {
    let start = format!("const {name}:");
    let mut found = Vec::new();
    for file in sources {
        let module = Path::new(file.path.trim_end_matches(".rs"));
        if module.starts_with(scope) && !file.path.contains("/tests") {
            let items = file.text.split(start.as_str()).skip(1);
            let definitions = items.filter_map(|item| item.split_once(';')?.0.split_once('='));
            found.extend(definitions.map(|(_, expression)| (module, expression)));
        }
    }
    let [(module, expression)] = found[..] else {
        bail!(
            "expected one `{name}` in {}, found {}",
            scope.display(),
            found.len()
        );
    };
    evaluate(expression, &|other: &str| {
        ensure!(other != name, "`{name}` refers to itself");
        let root = module.ancestors().find(|path| path.ends_with("src"));
        value(sources, module, other).or_else(|_| value(sources, root.unwrap_or(module), other))
    })
}

/// Evaluates integers, names, `<<`, `*` and `/`, optionally inside one of [`CONSTRUCTORS`].
fn evaluate(expression: &str, look_up: &dyn Fn(&str) -> Result<u64>) -> Result<u64> {
    let expression = expression.trim();
    let operand = |text: &str| evaluate(text, look_up);
    for (start, unit) in CONSTRUCTORS {
        if let Some(inner) = expression
            .strip_prefix(start)
            .and_then(|it| it.strip_suffix(')'))
        {
            return Ok(operand(inner)? * unit);
        }
    }
    if let Some((left, right)) = expression.rsplit_once("<<") {
        return Ok(operand(left)? << operand(right)?);
    }
    if let Some((left, right)) = expression.rsplit_once('*')
        && !right.contains('/')
    {
        return Ok(operand(left)? * operand(right)?);
    }
    if let Some((left, right)) = expression.rsplit_once('/') {
        return Ok(operand(left)? / operand(right)?);
    }
    if expression.starts_with(char::is_uppercase) {
        return look_up(expression);
    }
    let number = expression.replace('_', "").parse::<u64>();
    number.with_context(|| format!("cannot evaluate `{expression}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(first: &str, second: &str) -> Option<u64> {
        let files = [("a/src/first.rs", first), ("a/src/second.rs", second)];
        let sources = files.map(|(path, text)| TextFile {
            path: path.to_owned(),
            text: text.to_owned(),
        });
        value(&sources, Path::new("a"), "MAX").ok()
    }

    #[test]
    fn operators_have_rusts_precedence() {
        assert_eq!(limit("const MAX: u64 = 3 * 5 / 2 * 2 << 1;", ""), Some(28));
    }

    #[test]
    fn a_constant_can_use_one_from_another_module() {
        let source = "const MAX: Duration = Duration::from_secs(2 * HOUR);";
        assert_eq!(limit(source, "const HOUR: u64 = 3_600;"), Some(7_200_000));
    }

    #[test]
    fn a_missing_ambiguous_or_unsupported_constant_is_an_error() {
        assert_eq!(limit("", ""), None);
        assert_eq!(limit("const MAX: u64 = 1;", "const MAX: u64 = 2;"), None);
        assert_eq!(limit("const MAX: u64 = 2 * (3 + 4);", ""), None);
    }
}
