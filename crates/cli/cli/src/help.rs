//! Groups the top-level commands in the help. Clap can only list them under one heading.

use std::fmt::Write;

use clap::Command;
use prism_api::WorkType;

use crate::output::{columns, text};

const WIDTH_MAX: usize = 110;

/// The headings with their commands. The reference finds these lists by the word "commands".
fn groups() -> [(&'static str, Vec<&'static str>); 8] {
    let words = |text: &'static str| Vec::from_iter(text.split(' '));
    [
        ("Start commands", words("run deploy apply example")),
        ("App commands", words("env app")),
        (
            "Common commands for all work",
            words(
                "ls get logs wait exec cp forward ssh stop start restart rollback rm explain calls",
            ),
        ),
        (
            "Work commands by kind",
            Vec::from_iter(WorkType::ALL.iter().map(|kind| kind.as_str())),
        ),
        (
            "Data commands",
            words("image volume secret key repository backup restore"),
        ),
        (
            "Cluster commands",
            words("info top events open webhook node pool cluster peer server"),
        ),
        (
            "Access commands",
            words("login logout whoami token user oidc namespace usage allowance model ca"),
        ),
        (
            "Client commands",
            words("context doctor version completion mcp"),
        ),
    ]
}

/// Replaces the list of commands in the root's help.
pub fn grouped(root: Command) -> Command {
    let styles = root.get_styles();
    let (heading, literal) = (*styles.get_header(), *styles.get_literal());
    let width = Some(columns().min(WIDTH_MAX));
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in groups() {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            let line = text::fill(&about, &format!("  {name:<12}"), width);
            let styled = format!("{literal}{name}{literal:#}");
            let _ = writeln!(template, "{}", line.replacen(name, &styled, 1));
        }
    }
    let _ = write!(
        template,
        "\n{heading}Global options:{heading:#}\n{{options}}{{after-help}}"
    );
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = crate::cli::Cli::definition();
        let mut defined = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        let mut grouped = Vec::from_iter(groups().into_iter().flat_map(|(_, names)| names));
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
    }
}
