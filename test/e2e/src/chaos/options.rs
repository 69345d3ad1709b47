//! Command-line options of the soak tests: duration and seed.

use anyhow::{Context, Result, bail, ensure};

use super::Random;

/// Options of a soak test.
#[derive(Clone, Copy, Debug)]
pub struct SoakOptions {
    /// How long to inject faults, in minutes.
    pub minutes: u64,
    /// Seed for all random choices. Defaults to a fresh seed.
    pub seed: Option<u64>,
}

impl SoakOptions {
    /// Parses `--minutes N` and `--seed S` (also with `=`) from the command line. `minutes` is the default duration.
    ///
    /// # Errors
    /// Names the invalid argument and the expected form.
    pub fn from_args(minutes: u64) -> Result<Self> {
        Self::parse(std::env::args().skip(1), minutes)
    }

    /// Parses `args` like [`SoakOptions::from_args`].
    pub fn parse(args: impl IntoIterator<Item = String>, minutes: u64) -> Result<Self> {
        let seed = None;
        let mut options = Self { minutes, seed };
        let mut args = args.into_iter();
        while let Some(arg) = args.next() {
            let (name, value) = match arg.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (arg, args.next()),
            };
            let value = value.with_context(|| format!("{name} expects a number"))?;
            let value: u64 = value
                .parse()
                .with_context(|| format!("{name}: expected a number, found {value:?}"))?;
            match name.as_str() {
                "--minutes" => options.minutes = value,
                "--seed" => options.seed = Some(value),
                _ => bail!("no argument {name:?}: expected --minutes N, --seed S"),
            }
        }
        ensure!(options.minutes > 0, "--minutes: expected at least 1");
        Ok(options)
    }

    /// Creates the run's random number generator, labelled `name`.
    pub fn random(&self, name: &'static str) -> Random {
        match self.seed {
            Some(seed) => Random::with_seed(name, seed),
            None => Random::new(name),
        }
    }
}
