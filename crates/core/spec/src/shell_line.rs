//! Substitutes values into shell command lines as data, never as syntax. A value is literal inside quotes and
//! here-documents, and is split into words as by `xargs` elsewhere. The exception is a line that is only a placeholder:
//! its value is the command.

mod document;
mod inner;
mod place;
mod role;

use crate::placeholder::{TemplatePart, is_word, pieces};
use place::ShellWriter;

/// Each word of a value in quotes where it needs some. JSON is one.
fn words(value: &str) -> String {
    let text = value.trim();
    if (text.starts_with('{') && text.ends_with('}'))
        || (text.starts_with('[') && text.ends_with(']'))
    {
        return quoted(text);
    }
    let found = split(value).unwrap_or_else(|| {
        // An apostrophe, most likely.
        value.split_whitespace().map(str::to_owned).collect()
    });
    let quoted: Vec<String> = found.iter().map(|word| quoted(word)).collect();
    quoted.join(" ")
}

/// The same where the shell takes one word only: the next would be a command, or an argument of one.
fn one_word(value: &str) -> String {
    // Not a row of quoted fields, whose quotes are part of it.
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

/// Whether a quote opens after so much of a word: not within a name, as in `5'UTR_vs_3'UTR.fa`, but in `-F','` and `name='a b'`.
fn may_open(word: Option<&str>) -> bool {
    word.is_none_or(|word| word.starts_with('-') || !word.ends_with(char::is_alphanumeric))
}

/// The value that has these words.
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

/// Puts values into a line for the shell, as [`crate::placeholder::fill`] does elsewhere.
pub(crate) fn fill(text: &str, strict: bool, value: impl Fn(&str) -> Option<String>) -> String {
    if !text.contains('{') {
        return text.to_owned();
    }
    if let [TemplatePart::Name(name)] = pieces(text.trim()).collect::<Vec<_>>()[..] {
        return value(name).unwrap_or_else(|| text.to_owned());
    }
    let mut place = ShellWriter::within(0);
    let mut all = pieces(text).peekable();
    while let Some(piece) = all.next() {
        let next = match all.peek() {
            Some(TemplatePart::Text(text)) => text.chars().next(),
            _ => None,
        };
        match piece {
            TemplatePart::Text(text) => place.text(text),
            TemplatePart::Name(name) => match value(name) {
                Some(value) => place.value(&value, next),
                None => place.text(&format!("{{{name}}}")),
            },
            TemplatePart::Escaped(name) if strict && is_word(name) || value(name).is_some() => {
                place.text(&format!("{{{name}}}"));
            }
            TemplatePart::Escaped(name) => place.text(&format!("{{{{{name}}}}}")),
        }
    }
    place.finish()
}

const SHELLS: &[&str] = &["sh", "bash", "dash", "zsh", "ksh"];
/// Programs that hand what follows their `-c` to a shell.
const START_SHELLS: &[&str] = &["flock", "runuser", "script", "sg", "su"];
/// Programs to which a shell's name is text. Any other before `sh -c` is taken to run it: there is no end to those that do.
const TAKE_TEXT: &[&str] = &[
    "echo", "egrep", "fgrep", "grep", "pgrep", "printf", "rg", "zgrep",
];

/// What runs a text for the shell: the one that its first line names with `#!`, else `sh`.
pub(crate) fn command_of(text: &str) -> Vec<String> {
    // Written on Windows. Among plain line ends such a one is meant.
    let text = &*match text.matches('\n').count() == text.matches("\r\n").count() {
        true => text.replace("\r\n", "\n"),
        false => text.to_owned(),
    };
    let first = text.strip_prefix("#!").and_then(|rest| rest.lines().next());
    let words = first.unwrap_or_default().split_whitespace();
    let words = words.filter(|word| *word != "-S").chain(["-c", text]);
    let named: Vec<String> = words.map(str::to_owned).collect();
    match line_in(&named) == Some(named.len() - 1) {
        true => named,
        false => ["sh", "-c", text].map(str::to_owned).into(),
    }
}

/// The first of `lines_in`.
pub fn line_in(command: &[String]) -> Option<usize> {
    lines_in(command).next()
}

/// Which arguments of a command are lines for a shell; `find` may have several.
pub(crate) fn lines_in(command: &[String]) -> impl Iterator<Item = usize> {
    let is = |names: &[&str], word: &str| names.contains(&word.rsplit('/').next().unwrap_or(word));
    let mut is_text = false;
    command.iter().enumerate().filter_map(move |(at, word)| {
        // A script's options are its own, as in `lint.py --shell bash -c FILE`.
        is_text |= is(TAKE_TEXT, word) || word.ends_with(".py");
        is_text &= !word.starts_with("-exec") && word != "--";
        match word {
            _ if is_text => None,
            _ if is(SHELLS, word) => line_of_shell(command, at),
            _ if is(START_SHELLS, word) => line_of_starter(command, at),
            _ => None,
        }
    })
}

/// What follows `-c`, before which stand options and one name at most: a second is a program, and the `-c` is that one's.
fn line_of_starter(command: &[String], program: usize) -> Option<usize> {
    let mut names = 0;
    for (at, word) in command.iter().enumerate().skip(program + 1) {
        match word.strip_prefix('-') {
            Some(option)
                if option == "-command" || option.ends_with('c') && !option.starts_with('-') =>
            {
                return Some(at + 1).filter(|at| names <= 1 && *at < command.len());
            }
            Some(_) => {}
            // The shell and the groups of `su`.
            None if !command[program].ends_with("flock")
                && ["-s", "--shell", "-g", "--group", "-G"].contains(&&*command[at - 1]) => {}
            None => names += usize::from(word.parse::<f64>().is_err()),
        }
    }
    None
}

/// The first argument after a shell's own options, if `c` is among them.
fn line_of_shell(command: &[String], shell: usize) -> Option<usize> {
    let (mut at, mut has_line) = (shell + 1, false);
    loop {
        let word = command.get(at)?.as_str();
        at += match word {
            "-" | "--" => return Some(at + 1).filter(|at| has_line && *at < command.len()),
            "--rcfile" | "--init-file" => 2,
            _ if word.starts_with("--") => 1,
            _ if word.starts_with(['-', '+']) => {
                has_line |= word.contains('c');
                // Each of these is followed by the name of an option.
                1 + word.matches(['o', 'O']).count()
            }
            _ => return has_line.then_some(at),
        };
    }
}
