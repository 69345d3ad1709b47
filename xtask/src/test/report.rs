//! Prints one row for each finished group, and the totals in the last line.

use std::process::ExitCode;
use std::time::Duration;

use super::skips::SkippedTest;

/// Sums of libtest's `test result:` lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tests that passed.
    pub passed: u64,
    /// Tests that failed.
    pub failed: u64,
    /// Tests that were skipped.
    pub skipped: u64,
}

/// The result of a test group.
pub enum Outcome {
    /// The group ran.
    Ran {
        /// The group's test counts.
        counts: Counts,
        /// Whether the whole group succeeded.
        ok: bool,
        /// The group's output, printed on failure.
        output: String,
    },
    /// The group cannot run on this machine, for the given reason.
    Skipped(String),
}

impl Outcome {
    /// A success without tests.
    pub fn empty() -> Self {
        Self::Ran {
            counts: Counts::default(),
            ok: true,
            output: String::new(),
        }
    }

    /// Combines two outcomes. The result is skipped if either one is.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (
                Self::Ran { counts, ok, output },
                Self::Ran {
                    counts: other_counts,
                    ok: other_ok,
                    output: other_output,
                },
            ) => Self::Ran {
                counts: counts.plus(other_counts),
                ok: ok && other_ok,
                output: output + &other_output,
            },
            (Self::Skipped(reason), _) | (_, Self::Skipped(reason)) => Self::Skipped(reason),
        }
    }

    /// A failure that occurred before any test could run.
    pub fn setup_failure(output: String) -> Self {
        Self::Ran {
            counts: Counts::default(),
            ok: false,
            output,
        }
    }
}

impl Counts {
    /// Sums the `test result:` lines of an output. If there are none, counts the per-test lines
    /// that custom harnesses print.
    pub fn parse(output: &str) -> Self {
        let mut counts = Self::default();
        if !output.contains("test result: ") {
            for line in output.lines().filter(|l| l.starts_with("test ")) {
                counts.passed += u64::from(line.contains(" ... ok"));
                counts.failed += u64::from(line.contains(" ... FAILED"));
            }
            return counts;
        }
        for line in output.lines() {
            let Some((_, rest)) = line.split_once("test result: ") else {
                continue;
            };
            for part in rest.split(['.', ';']) {
                let mut words = part.split_whitespace();
                let number = words.next().and_then(|n| n.parse::<u64>().ok());
                match (number, words.next()) {
                    (Some(n), Some("passed")) => counts.passed += n,
                    (Some(n), Some("failed")) => counts.failed += n,
                    (Some(n), Some("ignored")) => counts.skipped += n,
                    _ => {}
                }
            }
        }
        counts
    }

    /// Counts as skipped this many tests that returned early and so were reported as passed.
    #[must_use]
    pub fn with_skips(self, skipped: u64) -> Self {
        Self {
            passed: self.passed.saturating_sub(skipped),
            failed: self.failed,
            skipped: self.skipped + skipped,
        }
    }

    /// Adds two sets of counts.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            passed: self.passed + other.passed,
            failed: self.failed + other.failed,
            skipped: self.skipped + other.skipped,
        }
    }
}

/// The results table and its totals.
pub struct Report {
    require_all: bool,
    total: Counts,
    failed: Vec<String>,
    skipped: Vec<String>,
}

impl Report {
    /// Prints the table header and returns an empty report.
    pub fn new(require_all: bool) -> Self {
        println!(
            "{:<14}{:>8}{:>8}{:>8}{:>10}",
            "group", "passed", "failed", "skipped", "seconds"
        );
        Self {
            require_all,
            total: Counts::default(),
            failed: Vec::new(),
            skipped: Vec::new(),
        }
    }

    /// Prints a group's row, followed by its output if it failed.
    pub fn add(&mut self, name: &str, elapsed: Duration, outcome: Outcome) {
        let seconds = elapsed.as_secs_f64();
        match outcome {
            Outcome::Skipped(reason) => {
                self.total.skipped += 1;
                println!("{name:<14}{:>8}{:>8}{:>8}{seconds:>10.1}", "-", "-", "all");
                self.skipped.push(format!("{name}: skipped, {reason}"));
            }
            Outcome::Ran {
                mut counts,
                ok,
                output,
            } => {
                // Count a failed check or a crashed test program as one failure.
                if !ok && counts.failed == 0 {
                    counts.failed = 1;
                }
                self.total = self.total.plus(counts);
                let Counts {
                    passed,
                    failed,
                    skipped,
                } = counts;
                println!("{name:<14}{passed:>8}{failed:>8}{skipped:>8}{seconds:>10.1}");
                if failed > 0 {
                    println!(
                        "--- {name} failed:\n{}\n--- end of {name}",
                        output.trim_end()
                    );
                    self.failed.push(name.to_owned());
                }
            }
        }
    }

    /// Prints the skip reasons and totals, and returns the exit code.
    pub fn finish(self, skips: &[SkippedTest]) -> ExitCode {
        for skip in skips {
            let kind = if skip.optional { " (optional)" } else { "" };
            println!("{}: skipped{kind}, {}", skip.label, skip.reason);
        }
        for line in &self.skipped {
            println!("{line}");
        }
        if !self.failed.is_empty() {
            println!("failed: {}", self.failed.join(", "));
        }
        let optional = skips.iter().filter(|skip| skip.optional).count() as u64;
        let has_required_skips = self.require_all && self.total.skipped > optional;
        if has_required_skips {
            println!("failed: --require all, and a group or a required test was skipped");
        }
        let Counts {
            passed,
            failed,
            skipped,
        } = self.total;
        println!("{passed} passed, {failed} failed, {skipped} skipped");
        if failed > 0 || has_required_skips {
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
    fn require_all_tolerates_only_optional_skips() {
        let finish = |require_all, optional| {
            let counts = Counts::parse("test a ... ok").with_skips(1);
            assert_eq!((counts.passed, counts.skipped), (0, 1));
            let mut report = Report::new(require_all);
            report.add(
                "unit",
                Duration::ZERO,
                Outcome::Ran {
                    counts,
                    ok: true,
                    output: String::new(),
                },
            );
            report.finish(&[SkippedTest {
                label: "a".to_owned(),
                reason: "no KVM".to_owned(),
                optional,
            }])
        };
        assert_eq!(finish(true, false), ExitCode::FAILURE);
        assert_eq!(finish(true, true), ExitCode::SUCCESS);
        assert_eq!(finish(false, false), ExitCode::SUCCESS);
    }

    #[test]
    fn result_lines_are_summed_and_others_are_not() {
        let output = "running 3 tests\n\
            test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 2 filtered out; finished in 0.00s\n\
            5 passed by a car\n\
            test result: FAILED. 10 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out\n";
        let expected = Counts {
            passed: 13,
            failed: 2,
            skipped: 1,
        };
        assert_eq!(Counts::parse(output), expected);
        let custom = "test runtime::a (root) ... ok 3ms\ntest runtime::b (root) ... FAILED 1s\n";
        let expected = Counts {
            passed: 1,
            failed: 1,
            skipped: 0,
        };
        assert_eq!(Counts::parse(custom), expected);
    }
}
