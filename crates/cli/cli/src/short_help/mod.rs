//! Makes `-h` of the most used commands fit on a screen. `--help`, the man pages and the reference
//! are rendered by clap, and list everything.

mod pages;

use std::ffi::OsString;
use std::fmt::Write;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};

pub(crate) use pages::PRISMCTL;

/// The text of `-h` for one command.
#[derive(Debug)]
pub struct ShortHelp {
    /// The subcommands that lead to the command, such as `agent run`. Empty for the program itself.
    pub path: &'static str,
    /// The examples and common options, in lines of at most 80 columns.
    pub body: &'static str,
}

/// Parses a command line, and answers `-h` or a missing subcommand with one of `pages`.
///
/// # Errors
/// Returns clap's help, version or usage error.
pub fn parse(
    definition: impl Fn() -> Command,
    pages: &[ShortHelp],
    args: &[OsString],
) -> Result<ArgMatches, clap::Error> {
    let error = match definition().try_get_matches_from(args) {
        Err(error) if wants_summary(&error, args) => error,
        parsed => return parsed,
    };
    // Clap's error does not name the command whose help it holds, so clap must find it again.
    let mut root = definition();
    for page in pages {
        let name = format!("{} {}", root.get_name(), page.path);
        let path = Vec::from_iter(page.path.split_whitespace());
        root = install(root, &path, name.trim_end(), page.body);
    }
    Err(root.try_get_matches_from(args).err().unwrap_or(error))
}

fn wants_summary(error: &clap::Error, args: &[OsString]) -> bool {
    let flag = args.iter().find(|arg| *arg == "-h" || *arg == "--help");
    match error.kind() {
        ErrorKind::DisplayHelp => flag.is_some_and(|flag| flag == "-h"),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        _ => false,
    }
}

/// Replaces the help of the subcommand at `path`, whose full name is `name`.
fn install(command: Command, path: &[&str], name: &str, body: &str) -> Command {
    if let [first, rest @ ..] = path {
        return command.mut_subcommand(first, |it| install(it, rest, name, body));
    }
    let heading = *command.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for line in body.lines() {
        let _ = match line.ends_with(':') && !line.starts_with(' ') {
            true => writeln!(template, "{heading}{line}{heading:#}"),
            false => writeln!(template, "{line}"),
        };
    }
    let _ = write!(template, "\nFor the full help, run: {name} --help");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;

    use super::*;

    fn read(line: &str) -> Result<Cli, clap::Error> {
        Cli::read(&Vec::from_iter(line.split_whitespace().map(OsString::from)))
    }

    fn help(line: &str) -> String {
        read(line).unwrap_err().to_string()
    }

    #[test]
    fn only_the_short_flag_and_a_missing_subcommand_get_the_summary() {
        let is_summary = |line| help(line).contains("For the full help");
        for line in ["prismctl", "prismctl -v agent run x -h", "prismctl ls -h"] {
            assert!(is_summary(line), "{line}");
        }
        for line in [
            "prismctl --help",
            "prismctl help run",
            "prismctl run --help -- ls -h",
            "prismctl agent -h",
        ] {
            assert!(!is_summary(line), "{line}");
        }
        assert!(read("prismctl run -- ls -h").is_ok());
    }

    #[test]
    fn every_page_starts_with_examples_that_parse() {
        for page in PRISMCTL {
            let examples = page.body.strip_prefix("Examples:\n").expect(page.path);
            for line in examples.lines().take_while(|line| !line.is_empty()) {
                read(&line.replace('\'', "")).unwrap_or_else(|e| panic!("{line}: {e}"));
            }
        }
    }

    #[test]
    fn the_first_page_names_existing_commands() {
        let root = Cli::definition();
        let (_, list) = PRISMCTL[0].body.split_once("commands:\n").unwrap();
        for line in list.lines() {
            let (names, _) = line.trim_start().split_once("  ").unwrap();
            for name in names.split(", ") {
                assert!(root.find_subcommand(name).is_some(), "{name}");
            }
        }
    }
}
