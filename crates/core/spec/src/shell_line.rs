//! Substitutes values into shell command lines as data, never as syntax. A value is literal inside quotes and
//! here-documents, and is split into words as by `xargs` elsewhere. The exception is a line that is only a placeholder:
//! its value is the command. A table's values are neither split nor run ([`ValueQuoting::Exact`]).

mod document;
mod nested;
mod role;
mod writer;

use crate::placeholder::{TemplatePart, is_word, pieces};
use writer::ShellWriter;

/// How a value is substituted outside quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueQuoting {
    /// Split into words, as by `xargs`.
    Words,
    /// As one word with exactly the value's text.
    Exact,
}

/// Splits a value into words and quotes each as needed. JSON stays a single word.
fn words(value: &str) -> String {
    let text = value.trim();
    if (text.starts_with('{') && text.ends_with('}'))
        || (text.starts_with('[') && text.ends_with(']'))
    {
        return quoted(text);
    }
    let found = split(value).unwrap_or_else(|| {
        // The unclosed quote is probably an apostrophe.
        value.split_whitespace().map(str::to_owned).collect()
    });
    let quoted: Vec<String> = found.iter().map(|word| quoted(word)).collect();
    quoted.join(" ")
}

/// Quotes a value where the shell expects one word. A second word would become a command or an argument.
fn quote_single_word(value: &str) -> String {
    // Unquote only a single quoted word. In a row of quoted fields, the quotes are data.
    match split(value) {
        Some(found)
            if found.len() == 1
                && value.trim().len() <= found[0].len() + 2
                && value.trim().contains(&found[0]) =>
        {
            words(value)
        }
        _ => quoted(value),
    }
}

/// The words of a value; `None` if a quote is not closed.
fn split(value: &str) -> Option<Vec<String>> {
    let (mut out, mut word) = (Vec::new(), None::<String>);
    let mut chars = value.chars();
    let mut has_closed = false;
    while let Some(c) = chars.next() {
        let opens = matches!(c, '\'' | '"') && (has_closed || may_open(word.as_deref()));
        has_closed = opens;
        match c {
            _ if opens => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next()? {
                        end if end == c => break,
                        inner => word.push(inner),
                    }
                }
            }
            blank if blank.is_whitespace() => out.extend(word.take()),
            other => word.get_or_insert_default().push(other),
        }
    }
    out.extend(word);
    Some(out)
}

/// Whether a quote after this partial word opens a quotation. It does in `-F','` and `name='a b'`,
/// but not inside a name such as `5'UTR_vs_3'UTR.fa`.
fn may_open(word: Option<&str>) -> bool {
    word.is_none_or(|word| word.starts_with('-') || !word.ends_with(char::is_alphanumeric))
}

/// Joins words into a value that splits back into the same words.
pub(crate) fn joined(words: impl Iterator<Item = String>) -> String {
    let each = words.map(|word| quoted(&word).replace("'\\''", "'\"'\"'"));
    each.collect::<Vec<_>>().join(" ")
}

fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "_-./:=,+@%^".contains(c);
    match !word.is_empty() && word.chars().all(plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}

/// Substitutes values into a shell script. This is the shell-aware version of [`crate::placeholder::fill`].
pub(crate) fn fill(
    text: &str,
    strict: bool,
    quoting: ValueQuoting,
    value: impl Fn(&str) -> Option<String>,
) -> String {
    if !text.contains('{') {
        return text.to_owned();
    }
    if quoting == ValueQuoting::Words
        && let [TemplatePart::Name(name)] = pieces(text.trim()).collect::<Vec<_>>()[..]
    {
        return value(name).unwrap_or_else(|| text.to_owned());
    }
    let mut writer = ShellWriter::at_level(0);
    let mut all = pieces(text).peekable();
    while let Some(piece) = all.next() {
        let next = match all.peek() {
            Some(TemplatePart::Text(text)) => text.chars().next(),
            _ => None,
        };
        match piece {
            TemplatePart::Text(text) => writer.text(text),
            TemplatePart::Name(name) => match value(name) {
                Some(value) => writer.value(&value, next, quoting),
                None => writer.text(&format!("{{{name}}}")),
            },
            TemplatePart::Escaped(name) if strict && is_word(name) || value(name).is_some() => {
                writer.text(&format!("{{{name}}}"));
            }
            TemplatePart::Escaped(name) => writer.text(&format!("{{{{{name}}}}}")),
        }
    }
    writer.finish()
}

const SHELLS: &[&str] = &["sh", "bash", "dash", "zsh", "ksh"];
/// Programs that pass their `-c` argument to a shell.
const SHELL_WRAPPERS: &[&str] = &["flock", "runuser", "script", "sg", "su"];
/// Programs that treat a shell's name as plain text. Any other program before `sh -c` is assumed to
/// run it, because wrappers are too many to list.
const TEXT_PROGRAMS: &[&str] = &[
    "echo", "egrep", "fgrep", "grep", "pgrep", "printf", "rg", "zgrep",
];

/// Builds the command that runs a script with the shell named in its shebang, or with `sh`.
pub(crate) fn command_of(text: &str) -> Vec<String> {
    // Convert CRLF only if every line has it. Mixed line endings are assumed to be intentional.
    let text = &*match text.matches('\n').count() == text.matches("\r\n").count() {
        true => text.replace("\r\n", "\n"),
        false => text.to_owned(),
    };
    let first = text.strip_prefix("#!").and_then(|rest| rest.lines().next());
    let words = first.unwrap_or_default().split_whitespace();
    let words = words.filter(|word| *word != "-S").chain(["-c", text]);
    let named: Vec<String> = words.map(str::to_owned).collect();
    match script_index(&named) == Some(named.len() - 1) {
        true => named,
        false => ["sh", "-c", text].map(str::to_owned).into(),
    }
}

/// Returns the index of the first argument that is a shell script.
pub fn script_index(command: &[String]) -> Option<usize> {
    script_indices(command).next()
}

/// Returns the indices of the arguments that are shell scripts. A `find` command can have several.
pub(crate) fn script_indices(command: &[String]) -> impl Iterator<Item = usize> {
    let is_one_of =
        |names: &[&str], word: &str| names.contains(&word.rsplit('/').next().unwrap_or(word));
    let mut is_text = false;
    command.iter().enumerate().filter_map(move |(at, word)| {
        // Options after a Python script belong to that script, as in `lint.py --shell bash -c FILE`.
        is_text |= is_one_of(TEXT_PROGRAMS, word) || word.ends_with(".py");
        is_text &= !word.starts_with("-exec") && word != "--";
        match word {
            _ if is_text => None,
            _ if is_one_of(SHELLS, word) => shell_script_index(command, at),
            _ if is_one_of(SHELL_WRAPPERS, word) => wrapper_script_index(command, at),
            _ => None,
        }
    })
}

/// Returns the index of a wrapper's `-c` argument. At most one positional argument may precede it;
/// a second is a program that owns the `-c`.
fn wrapper_script_index(command: &[String], program: usize) -> Option<usize> {
    let mut positionals = 0;
    for (at, word) in command.iter().enumerate().skip(program + 1) {
        match word.strip_prefix('-') {
            Some(option)
                if option == "-command" || option.ends_with('c') && !option.starts_with('-') =>
            {
                return Some(at + 1).filter(|at| positionals <= 1 && *at < command.len());
            }
            Some(_) => {}
            // Skip the values of `su`'s shell and group options.
            None if !command[program].ends_with("flock")
                && ["-s", "--shell", "-g", "--group", "-G"].contains(&&*command[at - 1]) => {}
            None => positionals += usize::from(word.parse::<f64>().is_err()),
        }
    }
    None
}

/// Returns the index of the first argument after a shell's options, if they include `-c`.
fn shell_script_index(command: &[String], shell: usize) -> Option<usize> {
    let (mut at, mut has_script) = (shell + 1, false);
    loop {
        let word = command.get(at)?.as_str();
        at += match word {
            "-" | "--" => return Some(at + 1).filter(|at| has_script && *at < command.len()),
            "--rcfile" | "--init-file" => 2,
            _ if word.starts_with("--") => 1,
            _ if word.starts_with(['-', '+']) => {
                has_script |= word.contains('c');
                // Each `o` or `O` consumes the next argument as an option name.
                1 + word.matches(['o', 'O']).count()
            }
            _ => return has_script.then_some(at),
        };
    }
}
