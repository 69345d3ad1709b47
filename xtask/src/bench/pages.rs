//! Renders the templates in `tables/` and puts their blocks into the pages.
//!
//! A block has the same marker comments in its template and in its page. In a template, a line
//! `@NAME` selects the benchmark that the following [placeholders](super::figure) read.
//! `{{machine}}` describes the host.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::figure;
use super::saved::BenchResults;
use crate::reference::template::fill;
use crate::repo::Repo;

const START: &str = "<!-- bench: ";
const END: &str = "<!-- /bench -->";
const MACHINE: &str = "machine";

/// Each page's path and templates.
const PAGES: &[(&str, &[&str])] = &[
    ("README.md", &[include_str!("tables/readme.md.in")]),
    (
        "docs/reference/performance.md",
        &[
            include_str!("tables/comparisons.md.in"),
            include_str!("tables/pipelines.md.in"),
            include_str!("tables/starts.md.in"),
            include_str!("tables/services.md.in"),
            include_str!("tables/scale.md.in"),
            include_str!("tables/sandboxes.md.in"),
            include_str!("tables/agents.md.in"),
            include_str!("tables/searches.md.in"),
        ],
    ),
];

/// A benchmark's name, empty before the first `@NAME`, and a line that reads it.
pub type TemplateLine = (&'static str, &'static str);

fn lines(templates: &[&'static str]) -> Vec<TemplateLine> {
    let (mut bench, mut found) = ("", Vec::new());
    for line in templates.iter().copied().flat_map(str::lines) {
        match line.strip_prefix('@') {
            Some(name) => bench = name,
            None => found.push((bench, line)),
        }
    }
    found
}

/// The lines of all templates.
pub fn all_lines() -> impl Iterator<Item = TemplateLine> {
    PAGES.iter().flat_map(|(_, templates)| lines(templates))
}

/// Returns each page's path and rendered blocks.
pub fn render(results: &BenchResults) -> Result<Vec<(&'static str, String)>> {
    let mut pages = Vec::new();
    for &(path, templates) in PAGES {
        pages.push((path, render_lines(&lines(templates), results)?));
    }
    Ok(pages)
}

/// Returns each page's blocks that read the benchmark `name`. Fails if one also reads another.
pub fn own_blocks(name: &str) -> Result<Vec<(&'static str, Vec<TemplateLine>)>> {
    let mut found = Vec::new();
    for &(path, templates) in PAGES {
        let all = lines(templates);
        for block in all.split_inclusive(|line| line.1 == END) {
            let figures = block.iter().filter(|line| line.1.contains("{{"));
            let benches: BTreeSet<&str> = figures.map(|line| line.0).collect();
            if benches.contains(name) {
                ensure!(
                    benches.len() == 1,
                    "{name} shares a table in {path} with other benchmarks; record it with --all"
                );
                found.push((path, block.to_vec()));
            }
        }
    }
    ensure!(!found.is_empty(), "no table reads a benchmark named {name}");
    Ok(found)
}

/// Renders some of a page's blocks into it, and leaves the others.
pub fn update(page: &str, lines: &[TemplateLine], results: &BenchResults) -> Result<String> {
    replace_some(page, &render_lines(lines, results)?)
}

/// Fails unless a result has every figure that the pages take from it.
pub fn check(name: &str, result: &Value) -> Result<()> {
    let own: Vec<TemplateLine> = all_lines().filter(|line| line.0 == name).collect();
    let results = BenchResults::from([(name.to_owned(), result.clone())]);
    render_lines(&own, &results).map(drop)
}

/// Fails unless the pages and the templates have the same blocks.
pub fn check_markers(repo: &Repo) -> Result<()> {
    for &(path, templates) in PAGES {
        replace_blocks(&repo.read(path)?, &templates.concat()).context(path)?;
    }
    Ok(())
}

/// Reports all lines that lack a figure, with the benchmarks' reasons for skipping.
fn render_lines(lines: &[TemplateLine], results: &BenchResults) -> Result<String> {
    let (mut text, mut problems) = (String::new(), BTreeSet::<String>::new());
    for &(bench, line) in lines {
        let metrics = results.get(bench).map_or(&Value::Null, |r| &r["metrics"]);
        let filled = fill(line, |placeholder| match placeholder {
            MACHINE => machine(results),
            _ => figure::render(placeholder, metrics),
        });
        match filled {
            Ok(filled) => text += &format!("{filled}\n"),
            Err(error) => {
                problems.insert(format!("{bench}: {error:#}"));
                problems.extend(skip_reason(metrics).map(|why| format!("{bench}: skipped {why}")));
            }
        }
    }
    let problems: Vec<String> = problems.into_iter().collect();
    ensure!(
        problems.is_empty(),
        "figures are missing:\n  {}",
        problems.join("\n  ")
    );
    Ok(text)
}

/// Finds a `skipped` field at any depth. It holds a reason, or a reason for each peer.
fn skip_reason(metrics: &Value) -> Option<&Value> {
    let fields = metrics.as_object()?;
    let reason = fields.get("skipped");
    reason
        .filter(|why| why.is_string() || why.as_object().is_some_and(|peers| !peers.is_empty()))
        .or_else(|| fields.values().find_map(skip_reason))
}

/// Lists every host, because a resumed run may have continued on another.
fn machine(results: &BenchResults) -> Result<String> {
    let mut hosts = BTreeSet::new();
    for result in results.values() {
        let cpus = figure::render("host/cpus", result)?;
        let kernel = figure::render("host/kernel", result)?;
        let version = kernel.split('-').next().unwrap_or_default();
        hosts.insert(format!("{cpus} CPUs and Linux {version}"));
    }
    Ok(hosts.into_iter().collect::<Vec<String>>().join(", or "))
}

/// Replaces each marked block of `page` with the block of the same name in `blocks`.
pub fn replace_blocks(page: &str, blocks: &str) -> Result<String> {
    let page = replace_some(page, blocks)?;
    let (found, known) = (page.matches(START).count(), blocks.matches(START).count());
    ensure!(
        found == known,
        "the page has {found} blocks, but its templates have {known}"
    );
    Ok(page)
}

fn replace_some(page: &str, blocks: &str) -> Result<String> {
    let mut page = page.to_owned();
    for part in blocks.split_inclusive(END) {
        let Some(at) = part.find(START) else {
            continue;
        };
        let block = &part[at..];
        let marker = block.lines().next().unwrap_or_default();
        let start = page
            .find(marker)
            .with_context(|| format!("the page lacks {marker}"))?;
        let length = page[start..]
            .find(END)
            .filter(|length| page[start..start + length].matches(START).count() == 1)
            .with_context(|| format!("{marker} is not closed by {END}"))?;
        page.replace_range(start..start + length + END.len(), block);
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn block(name: &str, text: &str) -> String {
        format!("{START}{name} -->\n{text}\n{END}\n")
    }

    fn results() -> BenchResults {
        let host = json!({"cpus": 2, "kernel": "6.1.0-x"});
        let metrics = json!({"ms": 1.234, "peer_ms": null, "skipped": {"peer": "needs root"}});
        BenchResults::from([
            ("a".to_owned(), json!({"host": host, "metrics": metrics})),
            ("b".to_owned(), json!({"host": host, "metrics": {"ms": 7}})),
        ])
    }

    #[test]
    fn each_line_reads_the_selected_benchmark() {
        let template = lines(&["{{machine}}\n@a\n| {{ms}} |\n@b\n| {{ms}} |\n"]);
        assert_eq!(
            render_lines(&template, &results()).unwrap(),
            "2 CPUs and Linux 6.1.0\n| 1.23 |\n| 7 |\n"
        );
    }

    #[test]
    fn all_missing_figures_are_named_with_the_reason_for_a_skip() {
        let template = lines(&["@a\n{{peer_ms}}\n@b\n{{typo}}\n"]);
        let error = render_lines(&template, &results()).unwrap_err().to_string();
        for expected in ["peer_ms", "needs root", "typo"] {
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn only_the_marked_blocks_are_replaced() {
        let page = |a: &str, b: &str| format!("1\n{}2\n{}3\n", block("a", a), block("ab", b));
        let blocks = block("ab", "y") + &block("a", "x");
        let replaced = replace_blocks(&page("old", "old"), &blocks).unwrap();
        assert_eq!(replaced, page("x", "y"));
    }

    #[test]
    fn a_missing_unknown_repeated_or_unclosed_block_is_an_error() {
        let (a, b) = (block("a", "x"), block("b", "y"));
        let blocks = format!("{a}{b}");
        for page in [
            a.clone(),
            format!("{blocks}{}", block("c", "z")),
            format!("{blocks}{a}"),
            format!("{START}a -->\n{b}"),
        ] {
            assert!(replace_blocks(&page, &blocks).is_err(), "{page}");
        }
    }

    #[test]
    fn only_a_benchmark_with_its_own_blocks_is_recorded_alone() {
        assert_eq!(own_blocks("agent-turn").unwrap().len(), 1);
        assert!(own_blocks("task-throughput").is_err() && own_blocks("typo").is_err());
    }

    #[test]
    fn the_pages_have_the_blocks_of_their_templates() {
        check_markers(&Repo::find().unwrap()).unwrap();
    }
}
