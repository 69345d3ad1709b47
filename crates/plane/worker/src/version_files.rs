//! Links the caller's pyenv, asdf, rustup and similar version files above the task directories.
//! Shims search upwards from the working directory, so unsandboxed tasks get the caller's tool
//! versions.

use std::path::Path;
use std::process::{Command, Stdio};

const NAMES: &[&str] = &[
    ".go-version",
    ".java-version",
    ".node-version",
    ".nvmrc",
    ".python-version",
    ".ruby-version",
    ".tool-versions",
    "rust-toolchain",
    "rust-toolchain.toml",
];

/// Links into a directory those that hold in this process's own, in place of an earlier caller's.
pub(crate) fn link_into(above_tasks: &Path) -> std::io::Result<()> {
    let here = std::env::current_dir().unwrap_or_default();
    // asdf has its defaults in the home, and a task has another.
    let home = std::env::home_dir();
    for name in NAMES {
        let link = above_tasks.join(name);
        if link.is_symlink() {
            std::fs::remove_file(&link)?;
        }
        let defaults = home.as_deref().filter(|_| *name == ".tool-versions");
        let folders = here.ancestors().chain(defaults);
        if let Some(file) = folders.map(|f| f.join(name)).find(|f| f.is_file()) {
            std::os::unix::fs::symlink(file, link)?;
        }
    }
    Ok(())
}

/// This process's `PATH` with the programs that mise has chosen here, in place of its shims: it trusts a project's files by their paths,
/// and would take no link to them. Where it does not answer, the shims stay and say why.
pub(crate) fn resolve_mise_shims(own_path: &str) -> String {
    let resolved = own_path.split(':').map(|folder| {
        let is_shims = Path::new(folder).ends_with("mise/shims");
        let chosen = is_shims.then(|| chosen_by_mise(folder));
        chosen.flatten().unwrap_or_else(|| folder.to_owned())
    });
    resolved.collect::<Vec<_>>().join(":")
}

fn chosen_by_mise(shims: &str) -> Option<String> {
    // Each shim is a link to it.
    let mut links = std::fs::read_dir(shims).ok()?.flatten();
    let mise = links.find_map(|shim| {
        shim.path()
            .canonicalize()
            .ok()
            .filter(|to| to.ends_with("mise"))
    })?;
    let said = Command::new(mise)
        .arg("bin-paths")
        .stdin(Stdio::null())
        .output()
        .ok()?;
    let folders = String::from_utf8(said.stdout).ok()?;
    let folders = folders.lines().collect::<Vec<_>>().join(":");
    (said.status.success() && !folders.is_empty()).then_some(folders)
}
