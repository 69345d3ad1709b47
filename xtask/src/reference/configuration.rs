//! Generates the `prismd` reference: each setting as a flag, a variable and a `prism.toml` key.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};

use super::help::{self, HelpEntry};
use super::markdown::{code, escape, table};
use crate::repo::Repo;

const INTRODUCTION: &str = "# Configuration

`prismd` reads its settings from flags, environment variables and the TOML file named by `--config`.
A flag overrides a variable, and a variable overrides the file. Unknown keys in the file are an error.
The systemd service uses `/etc/prism/prism.toml`; see the [sample file](../../packaging/prism.toml) for the syntax.

";

/// Key, default and description of the settings that have no flag, and so no help text.
const FILE_ONLY: [[&str; 3]; 2] = [
    [
        "keep_jobs",
        "200000",
        "Maximum number of finished jobs to keep per namespace, or `\"none\"` for no limit",
    ],
    [
        "keep_size",
        "4Gi",
        "Maximum size of finished jobs' specs, results and files per namespace, or `\"none\"` for no limit",
    ],
];

/// Returns the page. Fails if the file accepts a key that the page does not describe.
pub fn page(repo: &Repo, binaries: &Path) -> Result<String> {
    let tree = help::read_tree(binaries, "prismd")?;
    let mut keys = file_keys(repo)?;
    let mut page = INTRODUCTION.to_owned();
    let mut settings = String::new();
    for section in &tree[0].sections {
        if section.lists_options() {
            let header = [
                "Flag",
                "Variable",
                "`prism.toml` key",
                "Default",
                "Description",
            ];
            let rows = section
                .entries()
                .into_iter()
                .filter(|entry| entry.term != "-V, --version")
                .map(|entry| setting(entry, &mut keys));
            let rows = table(header, rows);
            if !rows.is_empty() {
                settings += &format!("## {}\n\n{rows}", section.title);
            }
        } else if section.title != "Commands" {
            page += &section.verbatim();
        }
    }
    ensure!(
        keys.iter().eq(FILE_ONLY.map(|[key, ..]| key)),
        "the prism.toml keys without a flag are {keys:?}; update FILE_ONLY in {}",
        file!()
    );
    page += &settings;
    page += "## Settings without a flag\n\n";
    let rows = FILE_ONLY.map(|[key, default, text]| [code(key), default.into(), text.into()]);
    page += &table(["`prism.toml` key", "Default", "Description"], rows);
    for help in &tree[1..] {
        page += &super::cli::command(help, tree.first());
    }
    Ok(page)
}

/// Formats one row and removes its key from `keys`.
fn setting(mut entry: HelpEntry, keys: &mut BTreeSet<String>) -> [String; 5] {
    let flag = entry
        .term
        .split([' ', '[', '='])
        .find_map(|word| word.strip_prefix("--"));
    let key = flag.and_then(|flag| keys.take(&flag.replace('-', "_")));
    [
        code(&entry.term),
        entry.take_note("env").unwrap_or_default(),
        code(&key.unwrap_or_default()),
        escape(&entry.take_note("default").unwrap_or_default()),
        escape(&entry.text),
    ]
}

/// Reads the accepted keys from the daemon's `FILE_KEYS` constants.
fn file_keys(repo: &Repo) -> Result<BTreeSet<String>> {
    let daemon = Repo {
        root: repo.root.join("src/bin/prismd"),
    };
    let mut keys = BTreeSet::new();
    for source in daemon.texts(&[".rs"])? {
        for rest in source.text.split("const FILE_KEYS").skip(1) {
            let list = rest.split("];").next().unwrap_or_default();
            keys.extend(list.split('"').skip(1).step_by(2).map(str::to_owned));
        }
    }
    Ok(keys)
}
