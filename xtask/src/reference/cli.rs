//! Generates the `prismctl` reference.

use std::path::Path;

use anyhow::Result;

use super::help::{self, CommandHelp};
use super::markdown::{escape, heading_link, table};

const INTRODUCTION: &str = "# Command-line reference

This page lists every `prismctl` command. Global options apply to all commands and are listed once.
For `prismd`, see [Configuration](configuration.md).

";

/// Returns the page.
pub fn page(binaries: &Path) -> Result<String> {
    let tree = help::read_tree(binaries, "prismctl")?;
    let mut page = INTRODUCTION.to_owned() + &command(&tree[0], None);
    for help in &tree[1..] {
        page += &command(help, tree.first());
    }
    Ok(page)
}

/// Formats one command, omitting the options that it inherits from `root`.
pub fn command(help: &CommandHelp, root: Option<&CommandHelp>) -> String {
    let name = &help.name;
    let level = "#".repeat(name.split(' ').count().max(2));
    let rows = help.subcommands().into_iter().map(|entry| {
        [
            heading_link(&format!("{name} {}", entry.term)),
            escape(&entry.text),
        ]
    });
    let subcommands = table(["Command", "Description"], rows);
    format!(
        "{level} {name}\n\n{}{subcommands}{}",
        help.synopsis(),
        help.details(root)
    )
}
