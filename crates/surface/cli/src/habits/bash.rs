//! What bash alone knows, in a line that `sh` reads. On Debian and Ubuntu that is dash, which takes these for something else and goes on.

use prism_spec::{JobSpec, Work};

/// How each is written, and what `sh` makes of it.
const ONLY_BASH: &[(&str, &str)] = &[
    (
        "&>",
        "runs the command in the background: write > FILE 2>&1",
    ),
    ("[[ ", "is not found, which counts as false: write [ … ]"),
    ("$RANDOM", "is empty"),
];

/// A line about the first.
pub(super) fn doubt(spec: &JobSpec) -> Option<String> {
    let found = match &spec.work {
        Work::Map { command, lines } if for_sh(command)?.trim() == "{item}" => {
            lines.iter().find_map(of_line)
        }
        Work::Array { command, .. } | Work::Map { command, .. } => of_line(for_sh(command)?),
        Work::List { tasks } => tasks.iter().find_map(|t| of_line(for_sh(&t.command)?)),
        Work::Sweep(sweep) => {
            let mut runners = sweep.runners.iter();
            runners.find_map(|runner| of_line(for_sh(&runner.command)?))
        }
    }?;
    Some(format!(
        "a command is read by sh, where {found}; for bash, write -- bash -c '…', or #!/bin/bash as the first line of `command`"
    ))
}

fn for_sh(command: &[String]) -> Option<&str> {
    match command {
        [shell, option, line, ..] if shell == "sh" && option == "-c" => Some(line),
        _ => None,
    }
}

fn of_line(line: &str) -> Option<String> {
    // What is in quotes or a here-document is somebody else's to read.
    let line = line.split("<<").next()?;
    let bare = super::unquoted(line);
    let is_range = |inner: &&str| {
        let is_end = |end: &str| !end.is_empty() && end.chars().all(|c| c.is_ascii_alphanumeric());
        inner.contains("..") && inner.split("..").all(is_end)
    };
    let braces = bare.split('{').skip(1);
    let mut braces = braces.filter_map(|rest| Some(rest.split_once('}')?.0));
    let known = ONLY_BASH.iter().find(|(word, _)| bare.contains(word));
    match known {
        Some((word, what)) => Some(format!("{} {what}", word.trim())),
        None => Some(format!("{{{}}} stays as it is", braces.find(is_range)?)),
    }
}
