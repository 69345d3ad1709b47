//! Records the Git commit for `prismd --version`.

use std::path::Path;
use std::process::Command;

fn git(args: &[&str]) -> Option<String> {
    // An unpacked source archive must not report the commit of a repository around it.
    if !Path::new(".git").exists() {
        return None;
    }
    let output = Command::new("git").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["HEAD", "refs/heads", "reftable"] {
        // Cargo reruns the script at every build if a watched path is missing.
        if let Some(path) = git(&["rev-parse", "--git-path", name])
            && Path::new(&path).exists()
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let commit = git(&["rev-parse", "--short=8", "HEAD"]);
    println!(
        "cargo::rustc-env=PRISM_COMMIT={}",
        commit.as_deref().unwrap_or("unknown")
    );
}
