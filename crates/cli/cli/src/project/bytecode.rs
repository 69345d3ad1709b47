//! Finds the bytecode caches that are not worth uploading with an environment, or are missing.
//!
//! Python compiles a module whose cache is missing, so a wrong guess only slows an import.
//! A tree's version ignores these caches, so leaving them out does not start a new run.

use std::path::Path;

use prism_spec::JobSpec;

use super::{note, packages};

/// Warns about a uv environment without bytecode. A node compiles only uploads, which never change.
pub(super) fn warn_if_missing(mounted: &Path) {
    let settings = std::fs::read_to_string(mounted.join("pyvenv.cfg")).unwrap_or_default();
    if !settings.lines().any(|line| line.starts_with("uv =")) {
        return;
    }
    let entries = packages::site_packages(mounted).flat_map(|site| prism_fs::entries(&site));
    let mut packages = entries
        .map(|(_, path)| path)
        .filter(|path| path.join("__init__.py").exists())
        .peekable();
    if packages.peek().is_some() && !packages.any(|path| path.join("__pycache__").exists()) {
        note(&format!(
            "{} has no bytecode, so every task compiles its imports: run `uv sync --compile-bytecode`",
            mounted.display()
        ));
    }
}

/// Whether a job appears to run Python with `-O`, `-OO` or `PYTHONOPTIMIZE`.
pub(super) fn is_optimised(spec: &JobSpec) -> bool {
    spec.env.contains_key("PYTHONOPTIMIZE")
        || crate::lints::command_and_env_texts(spec).any(|text| asks_to_optimise(text))
}

fn asks_to_optimise(text: &str) -> bool {
    let is_flag =
        |word: &str| word.starts_with('-') && !word.starts_with("--") && word.contains('O');
    text.contains("PYTHONOPTIMIZE") || text.split_whitespace().any(is_flag)
}

/// Returns the path of the source file, if `path` is the cache of a test suite or is for an
/// optimisation level that the job does not use.
pub(super) fn source_of_unneeded(path: &str, is_optimised: bool) -> Option<String> {
    let (package, name) = path.strip_suffix(".pyc")?.rsplit_once("/__pycache__/")?;
    let (module, tags) = name.split_once('.')?;
    // Only the standard library's `test` is a test suite. Others, such as `django.test`, are libraries.
    let parts = Vec::from_iter(package.split('/'));
    let is_test = parts.contains(&"tests")
        || matches!(parts[..], ["lib", python, "test", ..] if python.starts_with("python"));
    (is_test || (!is_optimised && tags.contains(".opt-"))).then(|| format!("{package}/{module}.py"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_optimised_and_test_caches_are_unneeded() {
        for (package, tags, is_optimised, is_unneeded) in [
            ("json", "cpython-311", false, false),
            ("json", "cpython-311.opt-1", false, true),
            ("json", "cpython-311.opt-2", true, false),
            ("test/support", "cpython-311", true, true),
            ("site-packages/sympy/tests", "cpython-311", false, true),
            ("site-packages/django/test", "cpython-311", false, false),
        ] {
            let path = format!("lib/python3.11/{package}/__pycache__/m.{tags}.pyc");
            let source = is_unneeded.then(|| format!("lib/python3.11/{package}/m.py"));
            assert_eq!(source_of_unneeded(&path, is_optimised), source, "{path}");
        }
        assert_eq!(source_of_unneeded("lib/tests/m.opt-1.pyc", false), None);
    }

    #[test]
    fn optimisation_is_detected_in_commands() {
        for text in ["-O", "python -uOO a.py", "PYTHONOPTIMIZE=1 python a.py"] {
            assert!(asks_to_optimise(text), "{text}");
        }
        assert!(!asks_to_optimise("python a.py --Out O"));
    }
}
