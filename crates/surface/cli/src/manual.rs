//! Generates man pages from the command-line definitions. Packaging runs this through `prismd manual`.

use std::io;
use std::path::Path;

use clap::{Command, CommandFactory};
use clap_mangen::Man;

use crate::cli::Cli;

/// Writes the pages of `prismctl` and of `daemon`, and of each verb of both, into a directory that exists.
///
/// # Errors
/// When a page cannot be written.
pub fn manual(daemon: Command, into: &Path) -> io::Result<()> {
    for (command, section) in [(Cli::command(), "1"), (daemon, "8")] {
        let mut command = command.disable_help_subcommand(true);
        command.build();
        pages(&command, section, into)?;
    }
    Ok(())
}

fn pages(command: &Command, section: &str, into: &Path) -> io::Result<()> {
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        pages(verb, section, into)?;
    }
    let page = Man::new(command.clone()).section(section);
    let mut text = Vec::new();
    page.render(&mut text)?;
    let text = as_written(&String::from_utf8_lossy(&text));
    std::fs::write(into.join(page.get_filename()), text)
}

/// Keeps the lines of the examples as they are; the generator would fill them up like any other text.
fn as_written(page: &str) -> String {
    let Some((before, examples)) = page.split_once("\n.SH EXTRA\n") else {
        return page.to_owned();
    };
    let (examples, after) = examples.split_once("\n.SH ").unwrap_or((examples, "NOTES"));
    format!("{before}\n.SH NOTES\n.nf\n{examples}\n.fi\n.SH {after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_verb_has_a_page_and_examples_keep_their_lines() {
        let dir = tempfile::tempdir().unwrap();
        manual(Command::new("prismd").about("The daemon"), dir.path()).unwrap();
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        assert!(read("prismd.8").contains("The daemon"));
        assert!(read("prismctl-job-submit.1").contains("array"));
        let page = read("prismctl.1");
        let (_, notes) = page.split_once(".SH NOTES\n.nf\n").unwrap();
        assert!(notes.split_once(".fi\n").unwrap().0.contains("Examples:"));
    }
}
