//! Parses the flags of `cargo xtask bench --all`.

use anyhow::{Result, bail};

/// Selects the benchmarks that run. The others contribute their saved results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunMode {
    /// Runs every benchmark.
    Fresh,
    /// `--resume`: runs those without a complete result from the same source tree.
    Resume,
    /// `--kept`: runs none.
    SavedOnly,
}

/// The parsed flags.
#[derive(Clone, Copy, Debug)]
pub struct AllOptions {
    pub mode: RunMode,
    /// Uses quick results, and prints the tables instead of writing them.
    pub check: bool,
}

impl AllOptions {
    pub fn parse(args: &[String]) -> Result<Self> {
        let (mut mode, mut check) = (RunMode::Fresh, false);
        for arg in args {
            match arg.as_str() {
                "--all" => {}
                "--check" => check = true,
                "--resume" if mode == RunMode::Fresh => mode = RunMode::Resume,
                "--kept" if mode == RunMode::Fresh => mode = RunMode::SavedOnly,
                "--quick" | "--allow-unoptimised" => bail!(
                    "--all publishes figures, so it refuses {arg}; for a short trial, use --all --check"
                ),
                _ => bail!(
                    "unexpected {arg:?}; usage: cargo xtask bench --all [--resume | --kept] [--check]"
                ),
            }
        }
        Ok(Self { mode, check })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<AllOptions> {
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        AllOptions::parse(&args)
    }

    #[test]
    fn reduced_runs_names_and_conflicting_flags_are_refused() {
        for line in [
            "--all --quick",
            "--all --allow-unoptimised",
            "--all burst",
            "--all --resume --kept",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
        let options = parse("--check --all --resume").unwrap();
        assert!(options.check && options.mode == RunMode::Resume);
    }
}
