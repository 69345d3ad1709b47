//! Parses a Procfile.

use std::collections::BTreeMap;

use crate::{BuildRecipe, DetectError, SourceFiles};

#[derive(Default)]
pub(crate) struct Procfile {
    pub(crate) web: Option<String>,
    release: Option<String>,
    others: BTreeMap<String, String>,
    /// Reports of the lines that have no effect.
    unused: Vec<String>,
}

impl Procfile {
    pub(crate) fn read(files: &dyn SourceFiles) -> Result<Self, DetectError> {
        let text = files.text("Procfile")?.unwrap_or_default();
        let (mut commands, mut unused) = (BTreeMap::new(), Vec::new());
        for (number, line) in logical_lines(&text) {
            let Some((name, command)) = process(&line) else {
                unused.push(format!(
                    "not used: line {number} of the Procfile, which is not `NAME: COMMAND`"
                ));
                continue;
            };
            if commands
                .insert(name.to_owned(), command.to_owned())
                .is_some()
            {
                unused.push(format!(
                    "not used: the Procfile's earlier `{name}` line, because line {number} replaces it"
                ));
            }
        }
        Ok(Self {
            web: commands.remove("web"),
            release: commands.remove("release"),
            others: commands,
            unused,
        })
    }

    /// Starts a recipe with the processes other than `web`.
    pub(crate) fn recipe(&self) -> BuildRecipe {
        BuildRecipe {
            choices: self.unused.clone(),
            release: self.release.clone(),
            processes: self.others.clone(),
            ..BuildRecipe::default()
        }
    }
}

/// Numbers the lines that are not blank or comments. A final backslash joins the next line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let (mut lines, mut is_continued) = (Vec::<(usize, String)>::new(), false);
    for (number, line) in (1..).zip(text.split(['\n', '\r']).map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            is_continued = false;
            continue;
        }
        let content = line.strip_suffix('\\').unwrap_or(line);
        match lines.last_mut() {
            Some((_, previous)) if is_continued => previous.push_str(content),
            _ => lines.push((number, content.to_owned())),
        }
        is_continued = content.len() < line.len();
    }
    lines
}

fn process(line: &str) -> Option<(&str, &str)> {
    let (name, command) = line.split_once(':')?;
    let (name, command) = (name.trim(), command.trim());
    let is_name = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    let is_command = !command.is_empty() && !command.starts_with('#') && !command.starts_with("//");
    (is_name && is_command).then_some((name, command))
}
