//! The error pages from `docs/errors`, embedded for `explain`.

use prism_types::{codes, nearest};

macro_rules! pages {
    ($($code:literal),+ $(,)?) => {
        /// Every page by its code.
        pub const ALL: &[(&str, &str)] = &[$(
            ($code, include_str!(concat!("../../../../docs/errors/", $code, ".md")))
        ),+];
    };
}

pages![
    "PRISM-A001",
    "PRISM-A002",
    "PRISM-C001",
    "PRISM-C002",
    "PRISM-C003",
    "PRISM-C004",
    "PRISM-C005",
    "PRISM-C006",
    "PRISM-C007",
    "PRISM-C008",
    "PRISM-C009",
    "PRISM-D001",
    "PRISM-D002",
    "PRISM-D003",
    "PRISM-D004",
    "PRISM-D005",
    "PRISM-D006",
    "PRISM-E001",
    "PRISM-E002",
    "PRISM-G001",
    "PRISM-G002",
    "PRISM-G003",
    "PRISM-G004",
    "PRISM-G005",
    "PRISM-G006",
    "PRISM-G007",
    "PRISM-G008",
    "PRISM-G009",
    "PRISM-G010",
    "PRISM-G011",
    "PRISM-I001",
    "PRISM-N001",
    "PRISM-P001",
    "PRISM-P002",
    "PRISM-P003",
    "PRISM-Q001",
    "PRISM-R001",
    "PRISM-R002",
    "PRISM-R003",
    "PRISM-R004",
    "PRISM-R005",
    "PRISM-T001",
    "PRISM-T002",
    "PRISM-T003",
    "PRISM-T004",
    "PRISM-T005",
    "PRISM-T006",
    "PRISM-T007",
    "PRISM-T008",
    "PRISM-T009",
    "PRISM-T010",
    "PRISM-T011",
    "PRISM-T012",
    "PRISM-T013",
];

/// Finds a page by code (`PRISM-T003`) or name (`out_of_memory`), ignoring case.
pub fn find(word: &str) -> Option<(&'static str, &'static str)> {
    let code = codes()
        .find(|(_, name)| name.eq_ignore_ascii_case(word))
        .map_or(word, |(code, _)| code);
    ALL.iter()
        .find(|(c, _)| c.eq_ignore_ascii_case(code))
        .copied()
}

/// Whether a word looks like an error code rather than a resource ID.
pub fn looks_like_code(word: &str) -> bool {
    word.get(..6)
        .is_some_and(|p| p.eq_ignore_ascii_case("prism-"))
}

/// Suggests the known code or name closest to a misspelled one.
pub fn suggest(word: &str) -> Option<&'static str> {
    let upper = word.to_ascii_uppercase();
    let lower = word.to_ascii_lowercase();
    nearest(&upper, ALL.iter().map(|(c, _)| *c))
        .or_else(|| nearest(&lower, codes().map(|(_, name)| name)))
}

/// Replaces each Markdown link in an error page with its label, followed by where to find the target.
pub fn plain_links(page: &str) -> String {
    let mut plain = String::with_capacity(page.len());
    let mut rest = page;
    while let Some((before, after)) = rest.split_once('[') {
        plain.push_str(before);
        let is_in_code = !plain.matches('`').count().is_multiple_of(2);
        match split_link(after).filter(|_| !is_in_code) {
            Some((label, target, tail)) => {
                plain.push_str(&plain_link(label, target));
                rest = tail;
            }
            None => {
                plain.push('[');
                rest = after;
            }
        }
    }
    plain + rest
}

/// Splits the text after a link's opening bracket into label, target and remainder.
fn split_link(text: &str) -> Option<(&str, &str, &str)> {
    let (label, rest) = text.split_once(']')?;
    let (target, rest) = rest.strip_prefix('(')?.split_once(')')?;
    Some((label, target, rest))
}

fn plain_link(label: &str, target: &str) -> String {
    let file = target.split('#').next().unwrap_or(target);
    let code = file.trim_end_matches(".md");
    if file.is_empty() || label.trim_matches('`') == code {
        label.to_owned()
    } else if looks_like_code(code) {
        format!("{label} (`prismctl explain {code}`)")
    } else if let Some(path) = file.strip_prefix("../../") {
        format!("{label} ({path})")
    } else if let Some(path) = file.strip_prefix("../") {
        format!("{label} (docs/{path})")
    } else {
        format!("{label} ({target})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_code_has_a_page_and_each_page_a_code() {
        let codes: BTreeSet<_> = codes().map(|(c, _)| c.to_owned()).collect();
        let embedded: BTreeSet<_> = ALL.iter().map(|(c, _)| (*c).to_owned()).collect();
        assert_eq!(codes, embedded);
        let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/errors");
        let files: BTreeSet<_> = std::fs::read_dir(dir)
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .filter_map(|f| f.strip_suffix(".md").map(str::to_owned))
            .filter(|f| f.starts_with("PRISM-"))
            .collect();
        assert_eq!(codes, files);
    }

    #[test]
    fn every_page_has_the_required_sections() {
        for (code, name) in codes() {
            let (_, page) = find(code).unwrap();
            let title = page.lines().next().unwrap();
            assert_eq!(
                title.split(':').next(),
                Some(&*format!("# {code} {name}")),
                "{code}"
            );
            for part in ["## What it means", "## Likely causes", "## What to do"] {
                assert!(page.contains(part), "{code} lacks {part}");
            }
            assert_eq!(find(name).unwrap().0, code);
        }
    }

    #[test]
    fn a_near_miss_is_suggested() {
        assert_eq!(find("prism-t003").map(|p| p.0), Some("PRISM-T003"));
        assert_eq!(suggest("PRISM-T03"), Some("PRISM-T003"));
        assert_eq!(suggest("out_of_memry"), Some("out_of_memory"));
        assert!(looks_like_code("prism-x") && !looks_like_code("01k8"));
    }

    #[test]
    fn links_are_printed_as_plain_text() {
        for (markdown, plain) in [
            (
                "See [a\nb](../how-to/backup.md#c).",
                "See a\nb (docs/how-to/backup.md).",
            ),
            ("[a](../../SECURITY.md), [b](#c)", "a (SECURITY.md), b"),
            ("[PRISM-T003](PRISM-T003.md)", "PRISM-T003"),
            ("[a](PRISM-T003.md)", "a (`prismctl explain PRISM-T003`)"),
            ("[a](https://example.org/#b)", "a (https://example.org/#b)"),
            ("`f[0](x)` [a] (b) [", "`f[0](x)` [a] (b) ["),
        ] {
            assert_eq!(plain_links(markdown), plain);
        }
        for (code, page) in ALL {
            assert!(!plain_links(page).contains("]("), "{code}");
        }
    }
}
