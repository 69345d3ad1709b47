//! Hides the tools that a test did not declare, so that it fails here as it would on a fresh machine.
//!
//! Each test process gets a mount namespace with read-only overlays on `/usr` and `/opt`, whose top layer has a whiteout for
//! every hidden file. Absolute paths and sandboxes, which mount the host's `/usr`, therefore see the same as `PATH`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::base::BASE_PROGRAMS;
use super::paths::{self, SYSTEM_PATH};
use super::{Needs, TOOLS};
use crate::test::accounts::{create_readable, is_root};

/// Directories of which a test sees only what the base system and its tools name. Elsewhere, only known tools are hidden.
const GUARDED: &str =
    "/usr/local/sbin /usr/local/bin /usr/sbin /usr/bin /sbin /bin /opt /opt/prism-test
    /usr/lib/python3*/*-packages /usr/local/lib/python3*/*-packages";

/// Mounts each directory of the layer `$1` over the host's directory of that name.
const MOUNT: &str = r#"for top in "$1"/*; do
    [ ! -d "$top" ] || mount -n -t overlay -o "lowerdir=$top:/${top##*/}" overlay "/${top##*/}"
done; shift; exec "$@""#;

/// This host, with only the base programs and some tools.
pub struct HostView {
    /// The top layer of the overlays, or `None` where they cannot be mounted.
    whiteouts: Option<PathBuf>,
    /// A symbolic link to each visible program, including those that only the caller's `PATH` has.
    links: PathBuf,
}

impl HostView {
    /// Prepares the view in a new directory. The paths in `kept` stay visible.
    pub(super) fn new(directory: PathBuf, needs: &Needs, kept: &[PathBuf]) -> Result<Self> {
        let (links, whiteouts) = (directory.join("bin"), directory.join("whiteouts"));
        create_readable(&links)?;
        let tools = needs
            .tools()
            .flat_map(|tool| [tool.required, tool.optional]);
        let names = tools.chain(BASE_PROGRAMS.iter().copied());
        let mut visible = BTreeSet::new();
        for name in names.flat_map(str::split_whitespace) {
            for path in paths::find(name) {
                paths::add_with_links(&path, &mut visible);
                let link = links.join(path.file_name().unwrap_or_default());
                if !name.starts_with('/') && !link.is_symlink() {
                    symlink(&path, link)?;
                }
            }
        }
        for path in kept {
            paths::add_with_links(path, &mut visible);
        }
        // Some file systems cannot store whiteouts. `probe` reports that.
        let is_stored = create_whiteouts(&whiteouts, &hidden(&visible)).is_ok();
        let whiteouts = is_stored.then_some(whiteouts);
        Ok(Self { whiteouts, links })
    }

    /// Returns the reason why this host cannot mount the overlays, if it cannot.
    pub(super) fn probe(&self, scratch: &Path) -> Option<String> {
        let Some(whiteouts) = &self.whiteouts else {
            return Some(format!("{} cannot store whiteouts", scratch.display()));
        };
        // An overlay would cover other mounts, and make the tests' own files read-only.
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        for path in points.map(Path::new).chain([scratch]) {
            let mut parts = path.iter().skip(1);
            let is_covered = parts.next().is_some_and(|top| whiteouts.join(top).exists());
            if is_covered && parts.next().is_some() {
                return Some(format!("an overlay would cover {}", path.display()));
            }
        }
        match self.confine(&Command::new("true")).output() {
            Ok(output) if output.status.success() => None,
            Ok(output) => Some(String::from_utf8_lossy(&output.stderr).replace('\n', " ")),
            Err(error) => Some(format!("starting unshare: {error}")),
        }
    }

    /// Does without the overlays, and hides tools only from `PATH`.
    pub(super) fn restrict_only_path(&mut self) {
        self.whiteouts = None;
    }

    /// The command, changed to run in this view. A `PATH` that it sets is searched first.
    pub fn confine(&self, command: &Command) -> Command {
        let mut confined = self.launcher(command.get_program().into());
        confined.args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            confined.current_dir(directory);
        }
        let mut path = Vec::new();
        for (name, value) in command.get_envs() {
            match value {
                Some(value) if name == "PATH" => path.push(value),
                Some(value) => drop(confined.env(name, value)),
                None => drop(confined.env_remove(name)),
            }
        }
        path.extend(
            self.whiteouts
                .as_ref()
                .map(|_| std::ffi::OsStr::new(SYSTEM_PATH)),
        );
        path.push(self.links.as_os_str());
        confined.env("PATH", path.join(":".as_ref()));
        confined
    }

    fn launcher(&self, program: OsString) -> Command {
        let Some(whiteouts) = &self.whiteouts else {
            return Command::new(program);
        };
        let mut unshare = Command::new("unshare");
        if !is_root() {
            unshare.args(["--user", "--map-current-user", "--keep-caps"]);
        }
        unshare.args(["--mount", "--propagation=slave", "sh", "-ec", MOUNT, "sh"]);
        unshare.arg(whiteouts);
        if !is_root() {
            // The capabilities were only for mounting.
            unshare.args(["setpriv", "--inh-caps=-all", "--ambient-caps=-all", "--"]);
        }
        unshare.arg(program);
        unshare
    }
}

/// The guarded files and the files of known tools that are not in `visible`, without those below another.
fn hidden(visible: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
    let guarded = GUARDED.split_whitespace().flat_map(paths::find);
    let guarded = BTreeSet::from_iter(guarded.filter_map(|path| path.canonicalize().ok()));
    let known = TOOLS.iter().flat_map(|tool| [tool.required, tool.optional]);
    let known = known.flat_map(str::split_whitespace);
    let known = known
        .filter(|name| name.starts_with('/'))
        .flat_map(paths::find);
    let mut all = BTreeSet::from_iter(known.filter_map(|path| paths::in_real_directory(&path)));
    all.extend(guarded.iter().flat_map(|path| paths::entries(path)));
    let mut hidden = Vec::from_iter(all.difference(visible).cloned());
    hidden.dedup_by(|path, earlier| path.starts_with(earlier));
    hidden
}

fn create_whiteouts(layer: &Path, hidden: &[PathBuf]) -> Result<()> {
    // A whiteout is the character device 0:0, which any account may create.
    let original = layer.with_extension("original");
    let mut mknod = Command::new("mknod");
    let output = mknod.arg(&original).args(["c", "0", "0"]).output()?;
    ensure!(output.status.success(), "mknod: {}", output.status);
    create_readable(layer)?;
    for path in hidden {
        let whiteout = layer.join(path.strip_prefix("/")?);
        create_readable(whiteout.parent().context("no parent")?)?;
        fs::hard_link(&original, whiteout)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prism_test_kit::{needs, skip_optional};

    use super::*;

    /// Whether a script succeeds in a view. The tests use `nsenter`, a program of the tool `namespaces`.
    fn succeeds(view: &HostView, script: &str) -> bool {
        let mut command = view.confine(Command::new("sh").args(["-ec", script]));
        command.output().unwrap().status.success()
    }

    fn view(scratch: &Path, tools: &[&str]) -> HostView {
        let directory = scratch.join(tools.len().to_string());
        HostView::new(directory, &Needs::of(tools).unwrap(), &[]).unwrap()
    }

    #[test]
    #[needs(namespaces)]
    fn only_a_declared_tool_is_found_by_name_or_absolute_path() {
        let scratch = tempfile::tempdir().unwrap();
        let declared = view(scratch.path(), &["namespaces"]);
        let undeclared = view(scratch.path(), &[]);
        if let Some(why) = undeclared.probe(scratch.path()) {
            skip_optional!("{why}");
        }
        for program in ["nsenter".into(), paths::find("nsenter").remove(0)] {
            let script = format!("{} --version", program.display());
            assert!(succeeds(&declared, &script), "{script}");
            assert!(!succeeds(&undeclared, &script), "{script}");
        }
        assert!(succeeds(&undeclared, "python3 -c '' && git --version"));
    }

    #[test]
    #[needs(namespaces)]
    fn without_overlays_an_undeclared_tool_is_still_not_on_the_path() {
        let scratch = tempfile::tempdir().unwrap();
        let mut undeclared = view(scratch.path(), &[]);
        undeclared.restrict_only_path();
        assert!(succeeds(&undeclared, "cat /dev/null"));
        assert!(!succeeds(&undeclared, "nsenter --version"));
    }
}
