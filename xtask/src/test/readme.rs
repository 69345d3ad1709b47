//! Runs the commands of the README and the manual: one script for each page, in its own home directory.
//!
//! Pages run as an ordinary user, and with `--long` also as root. `cargo run --` runs the `prismctl` that is
//! already built. A page declares its tools in a line such as `<!-- needs: curl -->`. The README and the
//! tutorials also fail if they cause a warning.

mod script;
mod warnings;

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::accounts::{RunAs, command_as, create_readable, set_home};
use super::outcome::Outcome;
use super::session::Session;
use super::tools::{HostView, Needs, has_tools};
use crate::repo::TextFile;

/// The pages whose commands are tested.
const PAGES: &[&str] = &["README.md", "docs/getting-started/", "docs/how-to/"];

const FAKE_CARGO: &str = include_str!("readme/cargo.sh");

/// The pages that must run without a warning. How-to guides may show one on purpose.
const QUIET_PAGES: &[&str] = &["README.md", "docs/getting-started/"];

/// The port that pages publish. The test replaces it with a free one.
const PAGE_PORT: &str = "8080";

const PRELUDE: &str = include_str!("readme/prelude.sh");

/// Runs every page. Root runs them as an ordinary user if that user can create sandboxes.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    let mut documents = session.repo.texts(&[".md"])?;
    documents.retain(|page| {
        PAGES.iter().any(|p| page.path.starts_with(p)) && script::has_commands(&page.text)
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
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let text = script::blocks(&page.text).join("\n");
    let text = text.replace(PAGE_PORT, &port.to_string());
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
    let bash = || {
        let mut command = command_as(uid, "bash");
        command.current_dir(&work).env("PATH", &path);
        set_home(&mut command, &home);
        // Otherwise root would use /var/lib and find the state of an earlier run there.
        command.env("XDG_STATE_HOME", home.join(".local/state"));
        command
    };
    let ended = session.run(&mut view.confine(bash().arg("-x").arg(&script)))?;
    session.timings.add_test(ended.elapsed, &page.path);
    let problem = if !ended.ok {
        Some(ended.output)
    } else if QUIET_PAGES.iter().any(|p| page.path.starts_with(p)) {
        let doctor = view.confine(bash().args(["-c", "prismctl doctor -o json > doctor.json"]));
        describe_warnings(session, &ended.output, &work, doctor)?
    } else {
        None
    };
    let mut outcome = Outcome::of_check(problem.is_none(), String::new());
    if let Some(problem) = problem {
        let account = if uid.is_some() { " (user)" } else { "" };
        outcome.output = format!("FAILED {}{account}:\n{problem}\n", page.path);
        outcome.counts.failed = 1;
    } else {
        outcome.counts.passed = 1;
    }
    Ok(outcome)
}

/// Lists the warnings in a page's output and in its server's log, except those about this host's defects.
fn describe_warnings(
    session: &Session<'_>,
    output: &str,
    work: &Path,
    mut doctor: Command,
) -> Result<Option<String>> {
    let log = work.join("prismd.log");
    let log = match log.exists() {
        true => fs::read_to_string(log)?,
        false => String::new(),
    };
    let mut found = [warnings::find(output), warnings::find(&log)].concat();
    if !found.is_empty() {
        session.run(&mut doctor)?;
        let report = serde_json::from_slice(&fs::read(work.join("doctor.json"))?);
        let report = report.context("reading the report of `prismctl doctor`")?;
        found.retain(|warning| !warnings::is_about_host(warning, &report));
    }
    let advice =
        "a correct run must not warn; remove the cause, or make it a note if it needs no action";
    Ok((!found.is_empty()).then(|| format!("{}\n{advice}", found.join("\n"))))
}
