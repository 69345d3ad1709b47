//! Ignore rules and wildcards.

use crate::{IgnoreRules, recursive_wildcard_matches, wildcard_matches};

#[test]
fn ignore_rules_follow_docker() {
    for (text, excluded, kept) in [
        ("*.log", "a.log", "d/a.log"),
        ("/build/", "build/a/b", "builder"),
        ("\u{feff} ./a \r\n#b\r\n", "a", "#b"),
        ("**/cache", "cache/a", "a/nocache"),
        ("**/*.py[cod]", "a/b/é.pyc", "a/b.py"),
        ("**.log", "a/b.log", "a/blog"),
        ("a/**", "a/b/c", "a"),
        ("a/**/z", "a/b/c/z", "b/a/z"),
        (".git\n!.git/HEAD", ".git/config", ".git/HEAD"),
        ("*\n!src\nsrc/key", "src/key", "src/main"),
        ("!a\n*", "a", "."),
    ] {
        let rules = IgnoreRules::parse(text).unwrap();
        assert!(rules.excludes(excluded), "{text}");
        assert!(!rules.excludes(kept), "{text}");
    }
}

#[test]
fn a_directory_is_entered_if_an_exception_can_match_in_it() {
    for (text, skipped) in [
        ("a", true),
        ("b", false),
        ("a\n!a/b", false),
        ("a\n!**/b", false),
        ("a\n!*/b", false),
        ("a\n!*.md", true),
        ("a\n!ab/c", true),
        ("!a/b\na", true),
    ] {
        assert_eq!(
            IgnoreRules::parse(text).unwrap().skips_directory("a"),
            skipped,
            "{text}"
        );
    }
}

#[test]
fn a_malformed_rule_is_refused_with_its_line() {
    for text in ["a\n[b", "a\n!", "a\nb\\"] {
        assert_eq!(IgnoreRules::parse(text).unwrap_err().line, 2);
    }
}

#[test]
fn wildcards_stay_within_one_name() {
    for (pattern, matching, other) in [
        ("*", ".env", "a/b"),
        ("a?b", "aéb", "a/b"),
        ("[^a-c]", "d", "b"),
        ("[[]id]", "[id]", "i"),
        ("\\*", "*", "a"),
        ("**/c", "a/c", "a/b/c"),
    ] {
        assert!(wildcard_matches(pattern, matching), "{pattern}");
        assert!(!wildcard_matches(pattern, other), "{pattern}");
    }
    assert!(recursive_wildcard_matches("**/c", "a/b/c"));
}

#[test]
fn many_stars_do_not_cause_backtracking() {
    assert!(!wildcard_matches(
        &format!("{}b", "*a".repeat(50)),
        &"a".repeat(200)
    ));
}
