//! The files by which pyenv, asdf, rustup and their kin choose a version for a project. Their shims look for them from the working
//! directory upwards, so a plain task finds its caller's when they are linked above the tasks' directories.

use std::path::Path;

const NAMES: &[&str] = &[
    ".go-version",
    ".java-version",
    ".mise.toml",
    ".node-version",
    ".nvmrc",
    ".python-version",
    ".ruby-version",
    ".tool-versions",
    "mise.toml",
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
