//! Reads what tests declare about themselves: their tier, tools and group.
//!
//! The macros of `prism-test-kit` encode each declaration in the name of an extra test: `PATH__declares__KIND[__WORD...]`.
//! `PATH` is a test, or ends in `::` for all tests below a module. It is empty for a whole program.

use anyhow::{Context, Result, bail, ensure};

use super::tools::Needs;

const SEPARATOR: &str = "__declares__";

/// Everything that applies to one test.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Declared {
    /// The name in `group(...)`.
    pub group: Option<String>,
    /// Whether the test is in the long tier.
    pub long: bool,
    /// The tools that the test may use.
    pub needs: Needs,
    /// Whether root repeats the test as an ordinary account.
    pub also_as_user: bool,
    /// Whether the test is repeated with the remote-only `prismctl`.
    pub also_with_remote_cli: bool,
}

impl Declared {
    fn apply(&mut self, declaration: &str) -> Result<()> {
        match Vec::from_iter(declaration.split("__")).as_slice() {
            ["long"] => self.long = true,
            ["quick"] => self.long = false,
            ["needs", tools @ ..] => self.needs = self.needs.and(tools)?,
            ["group", name] => self.group = Some((*name).to_owned()),
            ["also_as_user"] => self.also_as_user = true,
            ["also_with_remote_cli"] => self.also_with_remote_cli = true,
            _ => bail!("unknown declaration {declaration}"),
        }
        Ok(())
    }
}

/// Separates the tests of one program from their declarations, and gives each test those that apply to it.
pub fn resolve(listed: &[&str]) -> Result<Vec<(String, Declared)>> {
    let tests = Vec::from_iter(listed.iter().filter(|name| !name.contains(SEPARATOR)));
    let mut declarations = Vec::from_iter(listed.iter().filter_map(|n| n.split_once(SEPARATOR)));
    // Outer modules come first, so that the nearest declaration wins.
    declarations.sort_by_key(|(path, _)| path.len());
    let mut resolved = Vec::from_iter(tests.iter().map(|t| (t.to_string(), Declared::default())));
    for (path, declaration) in declarations {
        let is_module = path.is_empty() || path.ends_with("::");
        let mut is_used = false;
        for (test, declared) in &mut resolved {
            if test == path || is_module && test.starts_with(path) {
                declared.apply(declaration).context(test.clone())?;
                is_used = true;
            }
        }
        ensure!(is_used, "{path:?} has a declaration but no test");
    }
    for (test, declared) in resolved.iter().filter(|(_, declared)| !declared.long) {
        if let Some(tool) = declared.needs.long_tier_tool() {
            bail!("{test} needs {tool}, which CI does not install; mark the test #[long]");
        }
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(listed: &[&str], test: &str) -> Declared {
        let resolved = resolve(listed).unwrap();
        resolved.into_iter().find(|(t, _)| t == test).unwrap().1
    }

    #[test]
    fn the_nearest_tier_wins() {
        let listed = [
            "a::b__declares__quick",
            "a::__declares__long",
            "a::b",
            "a::c",
        ];
        assert!(!declared(&listed, "a::b").long);
        assert!(declared(&listed, "a::c").long);
    }

    #[test]
    fn a_declaration_reaches_no_test_with_a_similar_name() {
        let listed = [
            "a::__declares__long",
            "a::b",
            "ab::c",
            "d__declares__long",
            "d",
            "de",
        ];
        assert!(!declared(&listed, "ab::c").long);
        assert!(!declared(&listed, "de").long);
    }

    #[test]
    fn the_tools_of_a_test_and_its_modules_add_up() {
        let listed = [
            "__declares__needs__root",
            "a::b__declares__needs__curl",
            "a::b",
        ];
        let expected = Needs::of(&["curl", "root"]).unwrap();
        assert_eq!(declared(&listed, "a::b").needs, expected);
    }

    #[test]
    fn a_misspelled_declaration_is_an_error_that_names_its_test() {
        for marker in ["one__declares__needs__kurl", "one__declares__lnog"] {
            let error = format!("{:#}", resolve(&["one", marker]).unwrap_err());
            assert!(error.starts_with("one: unknown"), "{error}");
        }
    }

    #[test]
    fn only_a_long_test_may_need_a_tool_of_the_long_tier() {
        assert!(resolve(&["a", "a__declares__needs__vault"]).is_err());
        assert!(resolve(&["a", "a__declares__needs__vault", "a__declares__long"]).is_ok());
    }

    #[test]
    fn a_declaration_without_a_test_is_an_error() {
        assert!(resolve(&["a", "renamed__declares__long"]).is_err());
    }
}
