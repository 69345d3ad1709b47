//! Collects the skips that tests report, which libtest would count as passed.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Names the file to which a test appends `TEST<TAB>REASON`, or `TEST<TAB>REASON<TAB>optional`.
pub const VARIABLE: &str = "PRISM_TEST_SKIP_FILE";

/// A test that did not run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SkippedTest {
    /// The crate and the test.
    pub label: String,
    /// Why it did not run.
    pub reason: String,
    /// Whether `--require all` tolerates the skip.
    pub optional: bool,
}

/// The skipped tests of all groups.
#[derive(Default)]
pub struct SkipLog(Mutex<Vec<SkippedTest>>);

impl SkipLog {
    /// Adds a skipped test.
    pub fn add(&self, skip: SkippedTest) {
        self.0.lock().push(skip);
    }

    /// Adds the skip file of one process, and returns the number of tests in it.
    pub fn add_file(&self, origin: &str, text: &str) -> u64 {
        let mut tests: BTreeMap<&str, SkippedTest> = BTreeMap::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            let mut fields = line.split('\t');
            let name = fields.next().unwrap_or_default();
            let skip = SkippedTest {
                label: format!("{origin} {name}"),
                reason: fields.next().unwrap_or("no reason given").to_owned(),
                optional: fields.next() == Some("optional"),
            };
            // An optional skip must not hide a required one of the same test.
            if tests.get(name).is_none_or(|known| known.optional) {
                tests.insert(name, skip);
            }
        }
        let count = tests.len() as u64;
        for skip in tests.into_values() {
            self.add(skip);
        }
        count
    }

    /// All skipped tests, by label.
    pub fn sorted(&self) -> Vec<SkippedTest> {
        let mut skips = self.0.lock().clone();
        skips.sort();
        skips
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_counts_once_and_is_optional_only_if_all_its_lines_are() {
        let log = SkipLog::default();
        assert_eq!(log.add_file("x", ""), 0);
        let text = "a\tKVM\toptional\nb\tKVM\toptional\nb\tetcd\nb\tKVM\toptional\n";
        assert_eq!(log.add_file("x", text), 2);
        let skips = log.sorted();
        let found: Vec<_> = skips
            .iter()
            .map(|s| (s.label.as_str(), s.reason.as_str(), s.optional))
            .collect();
        assert_eq!(found, [("x a", "KVM", true), ("x b", "etcd", false)]);
    }
}
