//! Writes Dockerfile instructions. Text from the project is always quoted.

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

    /// Ends the Dockerfile with its port and shell command.
    pub(crate) fn start(&mut self, command: &str, port: u16) {
        self.choose(format!("command: {command}"));
        let script = start_script(command);
        self.line(&format!("ENV PORT={port}\nEXPOSE {port}"));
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
