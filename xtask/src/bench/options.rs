//! Parses the flags of `cargo xtask bench --all`.

use anyhow::{Result, bail};

/// The saved results that replace a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    Nothing,
    SameSource,
    Everything,
}

/// The parsed flags.
#[derive(Clone, Copy, Debug)]
pub struct AllOptions {
    pub reuse: Reuse,
    /// Uses quick results, and prints the tables instead of writing them.
    pub check: bool,
}

impl AllOptions {
    pub fn parse(args: &[String]) -> Result<Self> {
        let (mut reuse, mut check) = (Reuse::Nothing, false);
        for arg in args {
            match arg.as_str() {
                "--all" => {}
                "--check" => check = true,
                "--resume" if reuse == Reuse::Nothing => reuse = Reuse::SameSource,
                "--kept" if reuse == Reuse::Nothing => reuse = Reuse::Everything,
                "--quick" | "--allow-unoptimised" => bail!(
                    "--all publishes figures, so it refuses {arg}; for a short trial, use --all --check"
                ),
                _ => bail!(
                    "unexpected {arg:?}; usage: cargo xtask bench --all [--resume | --kept] [--check]"
                ),
            }
        }
        Ok(Self { reuse, check })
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
        assert!(options.check && options.reuse == Reuse::SameSource);
    }
}
