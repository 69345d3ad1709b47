//! `cargo xtask fuzz`: builds the fuzzer and forwards all arguments to it.

use std::process::ExitCode;

use anyhow::Result;

use crate::repo::Repo;

/// Runs the fuzzer with `args` (`--minutes`, `--seed`, `--parser`, `--input`).
pub fn main(repo: &Repo, args: &[String]) -> Result<ExitCode> {
    let run = ["run", "--release", "--quiet", "-p", "prism-fuzz", "--"];
    crate::run_foreground(repo.cargo().args(run).args(args))
}
