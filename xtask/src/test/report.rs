//! Prints one row for each finished group, then a short summary with the totals in its last line.

use std::process::ExitCode;
use std::time::Duration;

use super::outcome::{Counts, Outcome};

/// The results table and its totals.
pub struct Report {
    total: Counts,
    failed: Vec<String>,
}

impl Report {
    /// Prints the table header and returns an empty report.
    pub fn new() -> Self {
        println!(
            "{:<14}{:>8}{:>8}{:>8}{:>10}",
            "group", "passed", "failed", "skipped", "seconds"
        );
        Self {
            total: Counts::default(),
            failed: Vec::new(),
        }
    }

    /// Prints a group's row, followed by its output if it failed.
    pub fn add(&mut self, name: &str, elapsed: Duration, outcome: Outcome) {
        let mut counts = outcome.counts;
        // Count a failed check or a crashed test program as one failure.
        if !outcome.ok && counts.failed == 0 {
            counts.failed = 1;
        }
        self.total = self.total.plus(counts);
        let Counts {
            passed,
            failed,
            skipped,
        } = counts;
        let seconds = elapsed.as_secs_f64();
        println!("{name:<14}{passed:>8}{failed:>8}{skipped:>8}{seconds:>10.1}");
        if failed == 0 {
            return;
        }
        let output = outcome.output.trim_end();
        println!("--- {name} failed:\n{output}\n--- end of {name}");
        let tests = output.lines().filter_map(|l| l.strip_prefix("FAILED "));
        let tests = Vec::from_iter(tests.map(|test| test.trim_end_matches(':')));
        match tests.as_slice() {
            [] => self.failed.push(name.to_owned()),
            _ => (self.failed).extend(tests.iter().map(|test| format!("{name}: {test}"))),
        }
    }

    /// The number of skipped tests so far.
    pub fn skipped(&self) -> u64 {
        self.total.skipped
    }

    /// Prints the failures and totals, and returns the exit code. `unmet` says why `--require all` fails the run.
    pub fn finish(self, unmet: Option<&str>) -> ExitCode {
        for failure in self.failed.iter().map(String::as_str).chain(unmet) {
            println!("failed: {failure}");
        }
        let Counts {
            passed,
            failed,
            skipped,
        } = self.total;
        println!("{passed} passed, {failed} failed, {skipped} skipped");
        if failed > 0 || unmet.is_some() {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_check_or_an_unmet_requirement_fails_the_run() {
        let finish = |ok, unmet| {
            let mut report = Report::new();
            report.add("tidy", Duration::ZERO, Outcome::of_check(ok, String::new()));
            report.finish(unmet)
        };
        assert_eq!(finish(true, None), ExitCode::SUCCESS);
        assert_eq!(finish(false, None), ExitCode::FAILURE);
        assert_eq!(finish(true, Some("skips")), ExitCode::FAILURE);
    }
}
