//! Writes Dockerfile instructions. Text from the project is always quoted.

use std::collections::BTreeSet;

use serde_json::json;

use crate::BuildRecipe;

impl BuildRecipe {
    pub(crate) fn choose(&mut self, choice: String) {
        self.choices.push(choice);
    }

    pub(crate) fn line(&mut self, line: &str) {
        self.dockerfile.push_str(line);
        self.dockerfile.push('\n');
    }

    /// Lists the web server's command, if it is known, and then those of the other processes.
    pub(crate) fn commands(&self, web: Option<&str>) -> Vec<String> {
        let others = self.processes.values().cloned();
        web.map(str::to_owned).into_iter().chain(others).collect()
    }

    /// Declares the build arguments. A changed value repeats every later step, so call this after the installation.
    pub(crate) fn declare(&mut self, build_args: &[String]) {
        let names = BTreeSet::from_iter(build_args.iter().map(String::as_str));
        if !names.is_empty() {
            self.line(&format!("ARG {}", Vec::from_iter(names).join(" ")));
        }
    }

    /// Declares the build arguments that configure an installer, which the installation must see.
    pub(crate) fn declare_settings(&mut self, build_args: &[String], prefixes: &[&str]) {
        let is_setting = |name: &&String| {
            let name = name.to_ascii_uppercase();
            prefixes.iter().any(|prefix| name.starts_with(*prefix))
        };
        self.declare(&Vec::from_iter(
            build_args.iter().filter(is_setting).cloned(),
        ));
    }

    /// Ends the Dockerfile with the web server's port and shell command.
    pub(crate) fn start(&mut self, command: &str, port: u16) {
        self.has_web = true;
        self.choose(format!("command: {command}"));
        self.line(&format!("ENV PORT={port}\nEXPOSE {port}"));
        self.set_command(command);
    }

    /// Ends the Dockerfile of a project that has only the Procfile's other processes.
    pub(crate) fn start_without_web(&mut self) {
        self.choose("no web server: the Procfile has no `web` line".to_owned());
        if let Some(command) = self.processes.values().next().cloned() {
            self.set_command(&command);
        }
    }

    fn set_command(&mut self, command: &str) {
        let script = start_script(command);
        self.line(&format!("CMD {}", json!(["sh", "-c", script])));
    }
}

/// Returns the script for `sh -c` that starts a server.
pub fn start_script(command: &str) -> String {
    // A shell that stays the parent would not pass the stop signal on.
    let sets_variable = command
        .split(' ')
        .next()
        .is_some_and(|word| word.contains('='));
    let is_simple = !sets_variable
        && !command.starts_with("exec ")
        && !command.contains([';', '&', '|', '(', '\n']);
    if is_simple {
        format!("exec {command}")
    } else {
        command.to_owned()
    }
}

/// Quotes one word for the shell, on one line.
pub(crate) fn shell_word(text: &str) -> String {
    match is_plain_path(text) {
        true => text.to_owned(),
        false => format!(
            "'{}'",
            text.replace(char::is_control, " ").replace('\'', r"'\''")
        ),
    }
}

/// Whether a path needs no quoting in a Dockerfile or shell.
pub(crate) fn is_plain_path(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with('-')
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._-/".contains(&b))
}

/// The first port number that directly follows one of `markers`, ignoring case and spaces.
pub(crate) fn port_after(source: &str, markers: &[&str]) -> Option<u16> {
    let source = source.to_ascii_lowercase().replace(" =", "=");
    let mut found = markers
        .iter()
        .flat_map(|marker| source.match_indices(*marker));
    found.find_map(|(at, marker)| {
        // `db_port` is another setting.
        if source[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_') {
            return None;
        }
        let rest = source[at + marker.len()..].trim_start();
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse::<u16>().ok().filter(|port| *port > 0)
    })
}
