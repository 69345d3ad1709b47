//! Warns about shell operators in map items used inside a longer command, as in `cd data && {item}`. There an
//! item's `>` is a literal argument.

use prism_spec::{JobSpec, Work};

use super::unquoted;

/// What a command follows.
const BEFORE: [char; 5] = [';', '&', '|', '(', '\n'];

/// Programs that run their arguments.
const WRAPPERS: [&str; 7] = [
    "timeout", "nice", "ionice", "time", "env", "nohup", "stdbuf",
];

/// What only a shell that reads the line itself understands.
const OF_SHELL: [char; 7] = ['>', '<', '|', ';', '&', '$', '*'];

/// A line about the first that would not run as it reads.
pub(super) fn doubt(spec: &JobSpec) -> Option<String> {
    let Work::Map { command, lines } = &spec.work else {
        return None;
    };
    let is_within = |pair: &[String]| {
        let bare = unquoted(&pair[1]);
        let is_command = |part: &str| {
            let is_prefix = |word: &&str| {
                WRAPPERS.contains(word)
                    || word.starts_with(|c: char| c == '-' || c.is_ascii_digit())
            };
            part.split_whitespace().find(|word| !is_prefix(word)) == Some("{item}")
        };
        pair[0] == "-c" && bare.trim() != "{item}" && bare.split(BEFORE).any(is_command)
    };
    if !command.windows(2).any(is_within) {
        return None;
    }
    let of_shell = |line| unquoted(line).chars().find(|c| OF_SHELL.contains(c));
    let sign = lines.iter().find_map(of_shell)?;
    Some(format!(
        "inside a longer command, {sign} in an input line is passed as a literal argument: to have the shell interpret it, use eval \"{{item}}\", or sh -c \"$PRISM_MAP_ITEM\" after a wrapper such as `timeout`"
    ))
}
