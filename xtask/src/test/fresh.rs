//! The `fresh` group: runs the README's two commands in a minimal Debian, as root and as an ordinary account.

use std::process::Command;

use anyhow::Result;

use super::outcome::Outcome;
use super::session::{BUILD_TIMEOUT, Session};
use super::tools::Needs;

/// The groups that must pass end-to-end tests there, so that a newcomer's run covers the main features.
const MAIN_GROUPS: [&str; 4] = ["agents", "services", "stacks", "python"];

/// Runs `test/fresh/run.sh` for each account. The script starts Cargo and builds its own system, so it sees the whole host.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    let needs = Needs::of(&["root", "iproute2", "mmdebstrap"])?;
    session.with_tools("fresh", 2, &needs, |_| {
        let mut outcome = Outcome::empty();
        for account in ["root", "newcomer"] {
            let mut script = Command::new(session.repo.root.join("test/fresh/run.sh"));
            script.arg(account).env("TMPDIR", session.directory()?);
            let ended = session.run_within(&mut script, BUILD_TIMEOUT)?;
            let problem = match ended.ok {
                true => problem(&ended.output),
                false => Some("a command failed".to_owned()),
            };
            match problem {
                None => outcome.counts.passed += 1,
                Some(problem) => {
                    let output = ended.output.replace('\n', "\n    ");
                    outcome.output += &format!("FAILED as {account}, {problem}:\n    {output}\n");
                    outcome.counts.failed += 1;
                    outcome.ok = false;
                }
            }
        }
        Ok(outcome)
    })
}

/// Describes the first expected result that is missing from the output, if any.
fn problem(output: &str) -> Option<String> {
    if !output
        .lines()
        .any(|l| l.starts_with("best ") && l.contains(" lr="))
    {
        return Some("the sweep printed no best learning rate".to_owned());
    }
    let has_passed = |group: &str, row: &str| {
        let mut cells = row.split_whitespace();
        cells.next() == Some(group) && cells.next().and_then(|n| n.parse::<u64>().ok()) > Some(0)
    };
    let is_empty = |group: &&str| !output.lines().any(|row| has_passed(group, row));
    let group = MAIN_GROUPS.into_iter().find(is_empty)?;
    Some(format!("no test of the group {group} ran"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_needs_the_learning_rate_and_tests_of_each_main_group() {
        let output = "best    accuracy=0.9 at lr=0.1\nagents 3 0 1\nservices 2 0 0\nstacks 1 0 9\npython 7 0 0\n";
        assert_eq!(problem(output), None);
        assert!(problem(&output.replace("stacks 1", "stacks 0")).is_some());
        assert!(problem(&output.replace("lr=", "")).is_some());
    }
}
