//! Parses the `--env` and `--env-file` flags.

use std::path::{Path, PathBuf};

use clap::Args;
use prism_types::Labels;

use crate::exit::Failure;
use crate::typed_secrets::HIDDEN;

/// Environment variables for a sandbox or command.
#[derive(Args, Debug)]
pub struct EnvArgs {
    /// Set an environment variable; NAME alone copies your value; may be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = variable)]
    env: Vec<(String, String)>,
    /// Read environment variables from a file of NAME=VALUE lines; may be repeated
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
}

impl From<Vec<(String, String)>> for EnvArgs {
    fn from(env: Vec<(String, String)>) -> Self {
        Self {
            env,
            env_file: Vec::new(),
        }
    }
}

/// Maximum size of an `--env-file`, in bytes.
const FILE_MAX: u64 = 1 << 20;

impl EnvArgs {
    /// Collects the variables. `--env` overrides `--env-file`.
    pub(super) fn read(self) -> Result<Labels, Failure> {
        let mut all = Labels::new();
        for path in &self.env_file {
            let read = text(path).and_then(|text| parse(&text));
            all.extend(read.map_err(|why| Failure::file(format!("{}: {why}", path.display())))?);
        }
        all.extend(self.env);
        Ok(all)
    }
}

/// Parses `NAME=VALUE`. A bare `NAME` takes its value from this process's environment.
pub fn variable(text: &str) -> Result<(String, String), String> {
    if text.ends_with(HIDDEN) {
        return Err(format!("replace {HIDDEN} with the variable's value"));
    }
    if text.contains('=') {
        return super::pair(text);
    }
    let value = std::env::var(text)
        .map_err(|_| "expected NAME=VALUE, or the name of an exported variable")?;
    Ok((text.to_owned(), value))
}

fn text(path: &Path) -> Result<String, String> {
    let bytes = std::fs::File::open(path)
        .and_then(|file| crate::spec_file::read_limited(file, FILE_MAX))
        .map_err(|e| e.to_string())?;
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'));
    text.ok_or_else(|| "the file is not UTF-8; convert it to UTF-8".to_owned())
}

/// Parses the `.env` format without expanding variables. The dotenv libraries would mistake a `$`
/// in a password for a variable.
fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let text = text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    let (mut found, mut lines) = (Vec::new(), (1..).zip(text.lines()));
    while let Some((number, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let line = line.strip_prefix("export ").unwrap_or(line);
        let line_error = |why: &str| format!("line {number}: {why}");
        let Some((name, value)) = line.split_once('=') else {
            found.push(variable(line.trim()).map_err(|why| line_error(&why))?);
            continue;
        };
        let name = name.trim();
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(line_error("expected NAME=VALUE"));
        }
        let value = match value.trim_start().chars().next() {
            Some(quote @ ('"' | '\'')) => parse_quoted(
                quote,
                &value.trim_start()[1..],
                lines.by_ref().map(|(_, line)| line),
            )
            .ok_or_else(|| line_error("the quotation marks do not enclose the whole value"))?,
            _ => [" #", "\t#"]
                .iter()
                .fold(value, |value, comment| {
                    value.split(comment).next().unwrap_or(value)
                })
                .trim()
                .to_owned(),
        };
        found.push((name.to_owned(), value));
    }
    Ok(found)
}

/// Parses a quoted value, starting after its opening quote. The value may span several lines.
fn parse_quoted<'a>(
    quote: char,
    first: &'a str,
    more: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let mut value = String::new();
    for line in std::iter::once(first).chain(more) {
        let mut rest = line.chars();
        while let Some(next) = rest.next() {
            match next {
                '\\' if quote == '"' => match rest.next() {
                    Some('n') => value.push('\n'),
                    Some(escaped @ ('"' | '\\' | '$')) => value.push(escaped),
                    other => value.extend(['\\'].into_iter().chain(other)),
                },
                _ if next == quote => {
                    return rest
                        .find(|c| !c.is_whitespace())
                        .is_none_or(|c| c == '#')
                        .then_some(value);
                }
                _ => value.push(next),
            }
        }
        value.push('\n');
    }
    None
}

#[cfg(test)]
mod tests {
    #[test]
    fn parses_common_dotenv_syntax() {
        let text = "\u{feff}# keys\r\nexport A=p$ss#1 # why\r\nB = \"x \\\"y\\\"\r\nz\"\r\n\r\nC='a\\n' # so\r\nD=";
        let values: Vec<String> = super::parse(text)
            .unwrap()
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        assert_eq!(values, ["A=p$ss#1", "B=x \"y\"\nz", "C=a\\n", "D="]);
        assert!(
            super::parse("A=1\nB=\"open")
                .unwrap_err()
                .starts_with("line 2")
        );
    }
}
