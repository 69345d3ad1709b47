//! Turns a page of the manual into shell commands.
//!
//! - An `sh` block is run as it is.
//! - A `console` block is run if the line before it is `<!-- tested -->`. A command must fail if the
//!   page shows an `error:` line for it.
//! - A `yaml` block whose first line is `# NAME.yaml` is written to that file.
//! - An indented `prismd dev` line starts a server in the background.

/// The documented line that starts a server in another terminal, and its replacement in a script.
const SERVER_LINE: &str = "    prismd dev";
const START_SERVER: &str = include_str!("start-server.sh");

const TESTED: &str = "<!-- tested -->";

/// Whether the page has any commands to run.
pub fn has_commands(markdown: &str) -> bool {
    markdown.contains("```sh\n") || markdown.contains(TESTED)
}

/// The commands of each block.
pub fn blocks(markdown: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let (mut lines, mut previous) = (markdown.lines(), "");
    while let Some(line) = lines.next() {
        let mut block = || {
            let content = lines.by_ref().take_while(|line| *line != "```");
            String::from_iter(content.flat_map(|line| [line, "\n"]))
        };
        match line {
            "```sh" => blocks.push(block()),
            "```yaml" => blocks.extend(write_file_command(&block())),
            "```console" if previous == TESTED => blocks.push(session_commands(&block())),
            SERVER_LINE => blocks.push(START_SERVER.to_owned()),
            _ => {}
        }
        previous = line;
    }
    blocks
}

/// Converts a YAML block whose first line names a file into a command that writes that file.
fn write_file_command(text: &str) -> Option<String> {
    let name = text.lines().next()?.strip_prefix("# ")?;
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    (name.ends_with(".yaml") && name.chars().all(is_safe))
        .then(|| format!("cat > {name} <<'END_OF_FILE'\n{text}END_OF_FILE\n"))
}

/// Extracts the commands of a `console` block.
fn session_commands(text: &str) -> String {
    let command = |entry: &str| {
        let command = entry.lines().next().unwrap_or_default();
        match entry.contains("\nerror: ") {
            true => format!("if {command}; then exit 1; fi\n"),
            false => format!("{command}\n"),
        }
    };
    format!("\n{text}")
        .split("\n$ ")
        .skip(1)
        .map(command)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sh_blocks_named_files_and_the_server_line_are_extracted() {
        let text = "a\n```sh\none\n```\n```yaml\ntwo: 2\n```\n```yaml\n# f.yaml\nx: 1\n```\n    prismd dev\n```sh\nthree\n```\n";
        let file = "cat > f.yaml <<'END_OF_FILE'\n# f.yaml\nx: 1\nEND_OF_FILE\n";
        assert_eq!(blocks(text), ["one\n", file, START_SERVER, "three\n"]);
    }

    #[test]
    fn a_marked_session_is_run_and_its_errors_are_expected() {
        let text = "```console\n$ skipped\n```\n<!-- tested -->\n```console\n$ one\n1\n$ two\nerror: no\n```\n";
        assert_eq!(blocks(text), ["one\nif two; then exit 1; fi\n"]);
    }
}
