//! Checks that binaries and tests enable the same crate features. Otherwise packaging and `cargo run` recompile half of Prism.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};

use crate::repo::Repo;

/// Reports each crate whose features differ between the binaries and the tests.
pub fn check(repo: &Repo) -> Result<Vec<String>> {
    let advice = "has more features in the tests; ask for the same in the root Cargo.toml";
    let mut problems = BTreeSet::new();
    // The second view omits the copies built for macros and build scripts, which could hide a difference.
    for edges in ["--edges=normal,build", "--edges=normal,no-proc-macro"] {
        let programs = crates(repo, &[edges])?;
        let all = crates(repo, &[&format!("{edges},dev"), "--workspace"])?;
        problems.extend(
            programs
                .difference(&all)
                .map(|line| format!("{line}: {advice}")),
        );
    }
    Ok(problems.into_iter().collect())
}

/// Runs `cargo tree` and returns one line per crate, with its features.
fn crates(repo: &Repo, args: &[&str]) -> Result<BTreeSet<String>> {
    let mut command = repo.cargo();
    command.args(["tree", "--prefix=none", "--format={p} [{f}]"]);
    let output = command.args(args).output();
    let output = output.context("cargo tree could not be started")?;
    if !output.status.success() {
        bail!("cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    }
    let listed = String::from_utf8_lossy(&output.stdout);
    let lines = listed.lines().map(|line| line.trim_end_matches(" (*)"));
    Ok(lines.map(str::to_owned).collect())
}
