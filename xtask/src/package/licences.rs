//! Collects the licences of all linked libraries, which must be distributed with the binaries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::repo::Repo;

/// Lowercase name prefixes of licence files.
const FILE_PREFIXES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];
const MODEL_PRICES: &str = "genai-prices (the prices of models)";

/// Builds the licence notice. Each distinct text appears once, below the libraries that use it.
pub fn third_party_notice(repo: &Repo) -> Result<String> {
    let host = format!(
        "--filter-platform={}-unknown-linux-gnu",
        std::env::consts::ARCH
    );
    let metadata = repo.metadata(&["--locked", &host])?;
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut notice =
        String::from("Libraries in prismctl, prismd and prism-vm, and their licences:\n\n");
    for package in linked(&metadata)? {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let name = format!("{} {}", field("name"), field("version"));
        // Writing to a `String` cannot fail.
        let _ = writeln!(notice, "{name}: {}", field("license"));
        let directory = Path::new(field("manifest_path")).parent();
        for entry in fs::read_dir(directory.context("a manifest without a directory")?)? {
            let entry = entry?;
            let file = entry.file_name().to_string_lossy().to_lowercase();
            if FILE_PREFIXES.iter().any(|f| file.starts_with(f)) && entry.file_type()?.is_file() {
                let text = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
                texts.entry(text).or_default().insert(name.clone());
            }
        }
    }
    for library in crate::vendored::libraries(repo)? {
        // Writing to a `String` cannot fail.
        let _ = writeln!(notice, "{}: {}", library.name, library.licence);
        let names = texts.entry(library.licence_text).or_default();
        names.insert(library.name);
    }
    // Writing to a `String` cannot fail.
    let _ = writeln!(notice, "{MODEL_PRICES}: MIT");
    let licence = repo.read("crates/core/model-prices/data/LICENSE")?;
    let names = texts.entry(licence).or_default();
    names.insert(MODEL_PRICES.to_owned());
    for (text, libraries) in texts {
        let libraries: Vec<String> = libraries.into_iter().collect();
        // Writing to a `String` cannot fail.
        let _ = write!(
            notice,
            "\n{}\n{}\n\n{text}\n",
            "=".repeat(80),
            libraries.join(", ")
        );
    }
    Ok(notice)
}

/// Returns the third-party packages that the binaries depend on, excluding build and test dependencies.
fn linked(metadata: &Value) -> Result<Vec<&Value>> {
    let packages = metadata["packages"].as_array().context("no packages")?;
    let nodes = metadata["resolve"]["nodes"]
        .as_array()
        .context("no graph")?;
    let nodes: BTreeMap<&str, &Value> = nodes
        .iter()
        .filter_map(|node| Some((node["id"].as_str()?, node)))
        .collect();
    let root = packages.iter().find(|p| p["name"] == "prism");
    let mut pending: Vec<&str> = root.and_then(|p| p["id"].as_str()).into_iter().collect();
    let mut seen = BTreeSet::new();
    while let Some(id) = pending.pop() {
        if !seen.insert(id) {
            continue;
        }
        let deps = nodes.get(id).and_then(|node| node["deps"].as_array());
        for dep in deps.into_iter().flatten() {
            let mut kinds = dep["dep_kinds"].as_array().into_iter().flatten();
            if kinds.any(|kind| kind["kind"].is_null()) {
                pending.extend(dep["pkg"].as_str());
            }
        }
    }
    let linked = packages.iter().filter(|package| {
        !package["source"].is_null() && package["id"].as_str().is_some_and(|id| seen.contains(id))
    });
    Ok(linked.collect())
}
