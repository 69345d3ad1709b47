//! Collects the tests that did not run, and summarises them by cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::tools::MissingTool;

/// Names the file to which a test appends `TEST<TAB>REASON`, or `TEST<TAB>REASON<TAB>optional`.
pub const VARIABLE: &str = "PRISM_TEST_SKIP_FILE";

/// Why a test did not run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SkipCause {
    /// The runner did not start it.
    Tools(Vec<MissingTool>),
    /// It gave up for a reason that a prepared host never has.
    Required(String),
    /// It does not apply to this account or hardware. `--require all` tolerates that.
    Optional(String),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Skip {
    label: String,
    tests: u64,
    cause: SkipCause,
}

/// The skipped tests of all groups.
#[derive(Default)]
pub struct SkipLog(Mutex<Vec<Skip>>);

impl SkipLog {
    fn add(&self, label: &str, tests: u64, cause: SkipCause) {
        let label = label.to_owned();
        self.0.lock().push(Skip {
            label,
            tests,
            cause,
        });
    }

    /// Adds tests whose tools are missing.
    pub fn add_missing(&self, label: &str, tests: u64, missing: Vec<MissingTool>) {
        self.add(label, tests, SkipCause::Tools(missing));
    }

    /// Adds a test that does not apply to this host.
    pub fn add_optional(&self, label: &str, reason: String) {
        self.add(label, 1, SkipCause::Optional(reason));
    }

    /// Adds the skips that the tests of one process reported, which libtest counts as passed. Returns their number.
    pub fn add_file(&self, origin: &str, text: &str) -> u64 {
        let mut tests: BTreeMap<&str, SkipCause> = BTreeMap::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            let mut fields = line.split('\t');
            let name = fields.next().unwrap_or_default();
            let reason = fields.next().unwrap_or("no reason given").to_owned();
            let cause = match fields.next() {
                Some("optional") => SkipCause::Optional(reason),
                _ => SkipCause::Required(reason),
            };
            // An optional skip must not hide a required one of the same test.
            if !matches!(tests.get(name), Some(SkipCause::Required(_))) {
                tests.insert(name, cause);
            }
        }
        let count = tests.len() as u64;
        for (name, cause) in tests {
            self.add(&format!("{origin} {name}"), 1, cause);
        }
        count
    }

    /// The number of skipped tests that `--require all` tolerates.
    pub fn optional(&self) -> u64 {
        let is_optional = |skip: &&Skip| matches!(skip.cause, SkipCause::Optional(_));
        self.0.lock().iter().filter(is_optional).count() as u64
    }

    /// One line for each skipped test.
    pub fn details(&self) -> Vec<String> {
        let mut skips = self.0.lock().clone();
        skips.sort();
        let line = |Skip { label, cause, .. }| match cause {
            SkipCause::Tools(missing) => {
                let names = Vec::from_iter(missing.iter().map(|tool| tool.name));
                format!("skipped {label}: needs {}", names.join(", "))
            }
            SkipCause::Required(reason) => format!("skipped {label}: {reason}"),
            SkipCause::Optional(reason) => format!("skipped {label} (optional): {reason}"),
        };
        skips.into_iter().map(line).collect()
    }

    /// One line for each missing tool or other reason, with the most tests first, and one for all optional skips.
    pub fn summary(&self) -> Vec<String> {
        let mut causes = BTreeMap::<String, u64>::new();
        for skip in self.0.lock().iter() {
            let describe = |tool: &MissingTool| format!("{:<19}{}", tool.name, tool.advice);
            let texts = match &skip.cause {
                SkipCause::Tools(missing) => missing.iter().map(describe).collect(),
                SkipCause::Required(reason) => vec![reason.clone()],
                SkipCause::Optional(_) => Vec::new(),
            };
            for text in texts {
                *causes.entry(text).or_default() += skip.tests;
            }
        }
        let mut causes = Vec::from_iter(causes);
        causes.sort_by_key(|(_, tests)| Reverse(*tests));
        let mut lines = Vec::from_iter(causes.iter().map(|(text, n)| format!("{n:>6}  {text}")));
        if !lines.is_empty() {
            lines.insert(
                0,
                "These tools would add tests (a test can need several):".to_owned(),
            );
        }
        if let optional @ 1.. = self.optional() {
            lines.push(format!(
                "{optional} skipped tests do not apply to this account or machine; --skips lists them"
            ));
        }
        lines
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
        let expected = ["skipped x a (optional): KVM", "skipped x b: etcd"];
        assert_eq!(log.details(), expected);
        assert_eq!(log.optional(), 1);
    }

    #[test]
    fn the_summary_has_one_line_for_each_tool_and_one_for_optional_skips() {
        let log = SkipLog::default();
        let tool = |name| MissingTool {
            name,
            advice: "install".to_owned(),
        };
        log.add_missing("a", 1, vec![tool("curl"), tool("etcd")]);
        log.add_missing("b", 3, vec![tool("etcd")]);
        log.add_file("x", "c\tKVM\toptional\nd\tIPv6\toptional\n");
        let summary = log.summary();
        let words = |line: usize| Vec::from_iter(summary[line].split_whitespace().take(2));
        assert_eq!(summary.len(), 4);
        assert_eq!(
            [1, 2, 3].map(words),
            [["4", "etcd"], ["1", "curl"], ["2", "skipped"]]
        );
    }
}
