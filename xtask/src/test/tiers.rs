//! Reads `test/long-tests.txt`, which assigns tests to the long tier.

use anyhow::{Result, bail};

/// The file with the rules.
pub const LONG_TESTS: &str = "test/long-tests.txt";

/// Lines of `CRATE PATH` for long tests, and `CRATE !PATH` for exceptions. The last match wins.
pub struct TierRules<'a>(Vec<TierRule<'a>>);

struct TierRule<'a> {
    package: &'a str,
    path: &'a str,
    long: bool,
    used: bool,
}

impl<'a> TierRules<'a> {
    /// Parses the file's text.
    pub fn parse(text: &'a str) -> Result<Self> {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let mut rules = Vec::new();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let [package, path] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                bail!("{LONG_TESTS}: expected CRATE PATH, found {line:?}");
            };
            rules.push(TierRule {
                package,
                path: path.trim_start_matches('!'),
                long: !path.starts_with('!'),
                used: false,
            });
        }
        Ok(Self(rules))
    }

    /// Whether a test belongs to the long tier. Marks the matching rules as used.
    pub fn is_long(&mut self, package: &str, test: &str) -> bool {
        let mut long = false;
        for rule in self.0.iter_mut().filter(|rule| rule.package == package) {
            let rest = test.strip_prefix(rule.path);
            if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::")) {
                (long, rule.used) = (rule.long, true);
            }
        }
        long
    }

    /// Fails if a rule for a built crate matched no test, as happens after a rename.
    pub fn check_all_used(&self, is_built: impl Fn(&str) -> bool) -> Result<()> {
        match self.0.iter().find(|r| !r.used && is_built(r.package)) {
            Some(r) => bail!("{LONG_TESTS}: {} has no test {}", r.package, r.path),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_matches_whole_path_segments() {
        let mut rules = TierRules::parse("# why\r\n\r\na  sweep\r\n").unwrap();
        assert!(rules.is_long("a", "sweep::grid"));
        assert!(!rules.is_long("a", "sweeps::grid"));
        assert!(!rules.is_long("b", "sweep::grid"));
    }

    #[test]
    fn an_exception_stays_in_the_default_tier() {
        let mut rules = TierRules::parse("a sweep\na !sweep::grid").unwrap();
        assert!(!rules.is_long("a", "sweep::grid"));
    }

    #[test]
    fn a_rule_that_matches_nothing_is_an_error() {
        let rules = TierRules::parse("a renamed").unwrap();
        assert!(rules.check_all_used(|_| true).is_err());
        assert!(rules.check_all_used(|_| false).is_ok());
    }
}
