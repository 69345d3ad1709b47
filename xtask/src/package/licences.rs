//! Collects the licences of all linked libraries, which must be distributed with the binaries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::repo::Repo;

/// How the names of such files begin.
const FILES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

/// Each text once, beneath the libraries that it is of.
pub fn of_libraries(repo: &Repo) -> Result<String> {
    let host = format!(
        "--filter-platform={}-unknown-linux-gnu",
        std::env::consts::ARCH
    );
    let metadata = repo.metadata(&["--locked", &host])?;
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut all =
        String::from("Libraries in prismctl, prismd and prism-vm, and their licences:\n\n");
    for package in linked(&metadata)? {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let name = format!("{} {}", field("name"), field("version"));
        let _never_fails = writeln!(all, "{name}: {}", field("license"));
        let directory = Path::new(field("manifest_path")).parent();
        for entry in fs::read_dir(directory.context("a manifest without a directory")?)? {
            let entry = entry?;
            let file = entry.file_name().to_string_lossy().to_lowercase();
            if FILES.iter().any(|f| file.starts_with(f)) && entry.file_type()?.is_file() {
                let text = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
                texts.entry(text).or_default().insert(name.clone());
            }
        }
    }
    for library in crate::vendored::libraries(repo)? {
        let _never_fails = writeln!(all, "{}: {}", library.name, library.licence);
        let names = texts.entry(library.licence_text).or_default();
        names.insert(library.name);
    }
    for (text, of) in texts {
        let of: Vec<String> = of.into_iter().collect();
        let _never_fails = write!(all, "\n{}\n{}\n\n{text}\n", "=".repeat(80), of.join(", "));
    }
    Ok(all)
}

/// What other people's packages the programs are made of: not what only builds or tests them.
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
    let mut open: Vec<&str> = root.and_then(|p| p["id"].as_str()).into_iter().collect();
    let mut seen = BTreeSet::new();
    while let Some(id) = open.pop() {
        if !seen.insert(id) {
            continue;
        }
        let uses = nodes.get(id).and_then(|node| node["deps"].as_array());
        for used in uses.into_iter().flatten() {
            let mut kinds = used["dep_kinds"].as_array().into_iter().flatten();
            if kinds.any(|kind| kind["kind"].is_null()) {
                open.extend(used["pkg"].as_str());
            }
        }
    }
    let linked = packages.iter().filter(|package| {
        !package["source"].is_null() && package["id"].as_str().is_some_and(|id| seen.contains(id))
    });
    Ok(linked.collect())
}
