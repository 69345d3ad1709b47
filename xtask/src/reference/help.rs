//! Runs `--help` and parses clap's output into sections and entries.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::markdown::{code, escape, table};

/// Column at which clap starts a description that is on its own line.
const DESCRIPTION_INDENT: usize = 10;

/// The help of one command.
pub struct CommandHelp {
    /// The full command, such as `prismctl job ls`.
    pub name: String,
    about: String,
    usage: String,
    /// Everything after the usage line.
    pub sections: Vec<HelpSection>,
}

/// A heading and the text below it. Text without a heading has an empty title.
#[derive(Default)]
pub struct HelpSection {
    /// The heading, without its colon.
    pub title: String,
    body: String,
}

/// An option, argument or subcommand.
pub struct HelpEntry {
    /// The syntax, such as `-o, --output <FORMAT>`.
    pub term: String,
    /// The description on one line.
    pub text: String,
}

/// Reads the help of a command and of all its visible subcommands, depth first.
pub fn read_tree(binaries: &Path, name: &str) -> Result<Vec<CommandHelp>> {
    let mut words = name.split(' ');
    let output = Command::new(binaries.join(words.next().unwrap_or_default()))
        .args(words)
        .arg("--help")
        .env_clear()
        .envs([("COLUMNS", "100"), ("NO_COLOR", "1")])
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("running `{name} --help` in {}", binaries.display()))?;
    ensure!(
        output.status.success(),
        "`{name} --help` failed: {}",
        output.status
    );
    let help = CommandHelp::parse(name, &String::from_utf8(output.stdout)?)?;
    let subcommands = help.subcommands();
    let mut tree = vec![help];
    for subcommand in subcommands {
        tree.extend(read_tree(binaries, &format!("{name} {}", subcommand.term))?);
    }
    Ok(tree)
}

impl CommandHelp {
    fn parse(name: &str, text: &str) -> Result<Self> {
        let (about, rest) = text
            .split_once("Usage: ")
            .with_context(|| format!("`{name} --help` has no usage line"))?;
        let (usage, rest) = rest.split_once("\n\n").unwrap_or((rest, ""));
        let mut sections: Vec<HelpSection> = Vec::new();
        let mut after_blank = true;
        for line in rest.lines().map(str::trim_end) {
            let starts_section = after_blank && line.starts_with(|c| c != ' ');
            after_blank = line.is_empty();
            if starts_section {
                sections.push(HelpSection::default());
            }
            match (sections.last_mut(), line.strip_suffix(':')) {
                (Some(section), Some(title)) if starts_section => section.title = title.to_owned(),
                (Some(section), _) => section.body += &format!("{line}\n"),
                (None, _) => {}
            }
        }
        Ok(Self {
            name: name.to_owned(),
            about: about.trim().to_owned(),
            usage: Vec::from_iter(usage.lines().map(str::trim)).join("\n"),
            sections,
        })
    }

    /// Lists the direct subcommands.
    pub fn subcommands(&self) -> Vec<HelpEntry> {
        let lists = self.sections.iter().filter(|s| s.lists_commands());
        lists.flat_map(HelpSection::entries).collect()
    }

    /// Formats the description and the usage line.
    pub fn synopsis(&self) -> String {
        format!(
            "{}\n\n```text\n{}\n```\n\n",
            escape(&self.about),
            self.usage
        )
    }

    /// Formats the sections, omitting options that `root` already documents.
    pub fn details(&self, root: Option<&Self>) -> String {
        let sections = root.iter().flat_map(|root| &root.sections);
        let global: Vec<HelpEntry> = sections.flat_map(HelpSection::entries).collect();
        let mut text = String::new();
        for section in self.sections.iter().filter(|s| !s.lists_commands()) {
            if section.lists_options() {
                let mut entries = section.entries();
                entries.retain(|entry| !global.iter().any(|other| other.is_same(entry)));
                let rows = entries.iter().map(|e| [code(&e.term), escape(&e.text)]);
                text += &table([&section.title, "Description"], rows);
            } else {
                text += &section.verbatim();
            }
        }
        text
    }
}

impl HelpSection {
    /// `prismctl` has several lists, with titles such as "Data commands".
    fn lists_commands(&self) -> bool {
        let mut words = self.title.split(' ');
        words.any(|word| word.eq_ignore_ascii_case("commands"))
    }

    /// Whether the section lists options or arguments, as opposed to subcommands or free text.
    pub fn lists_options(&self) -> bool {
        self.body.trim_start().starts_with(['-', '<', '['])
    }

    /// Formats the section as preformatted text.
    pub fn verbatim(&self) -> String {
        let block = format!("```text\n{}\n```\n\n", self.body.trim_end());
        match self.title.as_str() {
            "" => block,
            title => format!("{}:\n\n{block}", escape(title)),
        }
    }

    /// Parses the entries, omitting clap's own `help` and `--help`.
    pub fn entries(&self) -> Vec<HelpEntry> {
        let mut entries: Vec<HelpEntry> = Vec::new();
        for line in self.body.lines().filter(|line| !line.is_empty()) {
            let text = line.trim_start();
            let indent = line.len() - text.len();
            if indent <= 2 || (indent < DESCRIPTION_INDENT && text.starts_with("--")) {
                let (term, text) = text.split_once("  ").unwrap_or((text, ""));
                entries.push(HelpEntry {
                    term: term.to_owned(),
                    text: text.to_owned(),
                });
            } else if let Some(entry) = entries.last_mut() {
                entry.append(text);
            }
        }
        entries.retain(|entry| entry.term != "help" && entry.term != "-h, --help");
        for entry in &mut entries {
            let words = Vec::from_iter(entry.text.split_whitespace());
            entry.text = words.join(" ");
            if let Some(variable) = entry.take_note("env") {
                entry.text += &format!(" [env: `{}`]", variable.trim_end_matches('='));
            }
        }
        entries
    }
}

impl HelpEntry {
    fn append(&mut self, line: &str) {
        let value = line
            .strip_prefix("- ")
            .and_then(|item| item.split_once(':'));
        if (value.is_some() || line == "Possible values:") && !self.text.ends_with(['.', ':']) {
            self.text.push('.');
        }
        self.text += &match value {
            Some((value, meaning)) => format!(" `{value}`:{meaning}"),
            None => format!(" {line}"),
        };
    }

    /// Compares only the first words, because clap prints a global option in short or long form
    /// depending on the subcommand.
    fn is_same(&self, other: &Self) -> bool {
        let words = self.text.split([' ', '.']).take(3);
        self.term == other.term && words.eq(other.text.split([' ', '.']).take(3))
    }

    /// Removes a note such as `[default: 30s]` from the description and returns its value.
    pub fn take_note(&mut self, label: &str) -> Option<String> {
        let (before, rest) = self.text.split_once(&format!(" [{label}: "))?;
        let end = rest.find("] ").or_else(|| rest.rfind(']'))?;
        let value = rest[..end].to_owned();
        self.text = format!("{before}{}", &rest[end + 1..]);
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_layouts_and_wrapped_notes_are_parsed() -> Result<()> {
        let text = "About\n\nUsage: x\n\nCommands:\n  ls    List\n        jobs\n  help  Help\n\n\
            API:\n      --api <A>\n          Overrides\n          --b [default: [::]:1] [env:\n          A=]\n";
        let help = CommandHelp::parse("x", text)?;
        assert_eq!(help.subcommands().len(), 1);
        assert_eq!(help.subcommands()[0].text, "List jobs");
        let mut option = help.sections[1].entries().remove(0);
        assert_eq!(option.take_note("default").as_deref(), Some("[::]:1"));
        assert_eq!(option.text, "Overrides --b [env: `A`]");
        Ok(())
    }
}
