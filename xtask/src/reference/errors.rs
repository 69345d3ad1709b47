//! Generates the index of error codes from the titles of the pages in `docs/errors`.

use anyhow::{Context, Result};

use super::markdown::{code, table};
use crate::repo::Repo;

const INTRODUCTION: &str = "# Error codes

Each code links to a page with causes and fixes. `prismctl explain CODE` prints the same page.
Codes and reasons are stable, so match on them in scripts. Message text can change between releases.

";

/// Returns the page.
pub fn page(repo: &Repo) -> Result<String> {
    let directory = Repo {
        root: repo.root.join("docs/errors"),
    };
    let mut rows = Vec::new();
    for page in directory.texts(&[".md"])? {
        if page.path.starts_with("PRISM-") {
            rows.push(row(&page.text).with_context(|| {
                format!("{}: expected the title `# CODE reason: summary`", page.path)
            })?);
        }
    }
    Ok(INTRODUCTION.to_owned() + &table(["Code", "Reason", "Meaning"], rows))
}

fn row(page: &str) -> Option<[String; 3]> {
    let (id, rest) = page.lines().next()?.strip_prefix("# ")?.split_once(' ')?;
    let (reason, summary) = rest.split_once(": ")?;
    Some([
        format!("[{id}](../errors/{id}.md)"),
        code(reason),
        summary.to_owned(),
    ])
}
