//! Runs the `sh` blocks of the README and the manual: one script for each page, in its own home directory.
//!
//! Pages run as an ordinary user, and with `--long` also as root. An indented `prismd dev` line starts a server in the
//! background. A `yaml` block whose first line is `# NAME.yaml` is written to that file. `cargo run --` runs
//! the `prismctl` that is already built. A page declares its tools in a line such as `<!-- needs: curl -->`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};

use anyhow::{Context, Result};

use super::accounts::{RunAs, command_as, create_readable, set_home};
use super::outcome::Outcome;
use super::session::Session;
use super::tools::{HostView, Needs, has_tools};
use crate::repo::TextFile;

/// The pages whose commands are tested.
const PAGES: &[&str] = &["README.md", "docs/getting-started/", "docs/how-to/"];

const FAKE_CARGO: &str = include_str!("readme/cargo.sh");

/// The documented line that starts a server in another terminal, and its replacement in a script.
const SERVER_LINE: &str = "    prismd dev";
const START_SERVER: &str = include_str!("readme/start-server.sh");

const PRELUDE: &str = include_str!("readme/prelude.sh");

/// Runs every page. Root runs them as an ordinary user if that user can create sandboxes.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    let mut documents = session.repo.texts(&[".md"])?;
    documents.retain(|page| {
        PAGES.iter().any(|p| page.path.starts_with(p)) && page.text.contains("```sh\n")
    });
    anyhow::ensure!(!documents.is_empty(), "no page has an `sh` block");
    let has_second_account = has_tools(RunAs::SecondAccount.needs())?;
    let run_as: &[RunAs] = match (has_second_account, session.options.long) {
        (true, true) => &[RunAs::Caller, RunAs::User],
        (true, false) => &[RunAs::User],
        (false, _) => &[RunAs::Caller],
    };
    let mut outcome = Outcome::empty();
    for page in &documents {
        let needs = Needs::from_comment(&page.text, "<!-- needs:").context(page.path.clone())?;
        // Tools are probed as the caller, and some hosts let only root open /dev/net/tun.
        let accounts = match needs.contains("tun") {
            true => &[RunAs::Caller],
            false => run_as,
        };
        for run_as in accounts {
            let run = |view: &_| run_page(session, page, run_as.uid(), view);
            outcome = outcome.and(session.with_tools(&page.path, 1, &needs, run)?);
        }
    }
    Ok(outcome)
}

/// Runs a page's commands in a fresh home directory.
fn run_page(
    session: &Session<'_>,
    page: &TextFile,
    uid: Option<u32>,
    view: &HostView,
) -> Result<Outcome> {
    let text = blocks(&page.text).join("\n");
    let stage = session.stage.clone();
    let home = session.home(uid)?;
    let (bin, work) = (home.join("bin"), home.join("work"));
    create_readable(&bin)?;
    fs::create_dir(&work)?;
    chown(&work, uid, uid)?;
    fs::write(bin.join("cargo"), FAKE_CARGO)?;
    fs::set_permissions(bin.join("cargo"), fs::Permissions::from_mode(0o755))?;
    symlink(stage.join("examples"), work.join("examples"))?;
    let script = home.join("script.sh");
    fs::write(&script, format!("{PRELUDE}{text}"))?;
    chown(&script, uid, uid)?;
    let path = std::env::join_paths([bin, stage])?;
    let mut command = command_as(uid, "bash");
    command.arg("-x").arg(&script);
    command.current_dir(&work).env("PATH", path);
    set_home(&mut command, &home);
    // Otherwise root would use /var/lib and find the state of an earlier run there.
    command.env("XDG_STATE_HOME", home.join(".local/state"));
    let ended = session.run(&mut view.confine(&command))?;
    session.timings.add_test(ended.elapsed, &page.path);
    let mut outcome = Outcome::of_check(ended.ok, String::new());
    if ended.ok {
        outcome.counts.passed = 1;
    } else {
        let account = if uid.is_some() { " (user)" } else { "" };
        outcome.output = format!("FAILED {}{account}:\n{}\n", page.path, ended.output);
        outcome.counts.failed = 1;
    }
    Ok(outcome)
}

fn blocks(markdown: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut open: Option<(bool, String)> = None;
    for line in markdown.lines() {
        match &mut open {
            None if line == "```sh" => open = Some((true, String::new())),
            None if line == "```yaml" => open = Some((false, String::new())),
            None if line == SERVER_LINE => blocks.push(START_SERVER.to_owned()),
            None => {}
            Some(_) if line == "```" => blocks.extend(open.take().and_then(|(sh, text)| {
                if sh {
                    Some(text)
                } else {
                    write_file_command(&text)
                }
            })),
            Some((_, text)) => {
                text.push_str(line);
                text.push('\n');
            }
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sh_blocks_named_files_and_the_server_line_are_extracted() {
        let text = "a\n```sh\none\n```\n```yaml\ntwo: 2\n```\n```yaml\n# f.yaml\nx: 1\n```\n    prismd dev\n```sh\nthree\n```\n";
        let file = "cat > f.yaml <<'END_OF_FILE'\n# f.yaml\nx: 1\nEND_OF_FILE\n";
        assert_eq!(blocks(text), ["one\n", file, START_SERVER, "three\n"]);
    }
}
