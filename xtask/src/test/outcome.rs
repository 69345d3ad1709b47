//! The result of a test or a group, and the counts in the output of test programs.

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

/// The result of a test or a group.
pub struct Outcome {
    /// The test counts.
    pub counts: Counts,
    /// Whether everything that ran succeeded.
    pub ok: bool,
    /// The output, printed on failure.
    pub output: String,
}

impl Outcome {
    /// A success without tests.
    pub fn empty() -> Self {
        Self::skipped(0)
    }

    /// This many tests that did not run.
    pub fn skipped(tests: u64) -> Self {
        Self {
            counts: Counts::default().with_skips(tests),
            ok: true,
            output: String::new(),
        }
    }

    /// The result of a check that counts no tests.
    pub fn of_check(ok: bool, output: String) -> Self {
        let counts = Counts::default();
        Self { counts, ok, output }
    }

    /// A failure that occurred before any test could run.
    pub fn setup_failure(output: String) -> Self {
        Self::of_check(false, output)
    }

    /// Combines two outcomes.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            counts: self.counts.plus(other.counts),
            ok: self.ok && other.ok,
            output: self.output + &other.output,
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

#[cfg(test)]
mod tests {
    use super::*;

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
