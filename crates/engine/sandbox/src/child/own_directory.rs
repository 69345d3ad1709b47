//! Prepares an unsandboxed task's equivalent of `/work`, with uploaded files and a temporary
//! directory.

use std::fs;
use std::io;
use std::path::Path;

use prism_runtime::{Launch, Program, Volume};

use super::{SetupResult, StepContext, program};
use crate::short_path;
use crate::work_paths::{is_in, is_in_machines_work, moved, work_paths};

/// Makes it beneath `scratch`, fills it and enters it. Answers the program as it is there: where it was told of `/work`, it is told of this.
pub fn enter(scratch: &Path, launch: &Launch, program: &Program) -> SetupResult<Program> {
    let program = make(scratch, launch, program)?;
    program::enter_working_dir(Some(&program), &launch.files)?;
    Ok(program)
}

/// The same without entering it, nor what is written there then.
pub fn make(scratch: &Path, launch: &Launch, program: &Program) -> SetupResult<Program> {
    let [work, temporary] = crate::scratch::UNSANDBOXED_DIRS.map(|name| scratch.join(name));
    for dir in [&work, &temporary] {
        fs::create_dir_all(dir).step(format_args!("create directory {}", dir.display()))?;
    }
    // The topmost layer comes last and wins.
    for layer in launch.layers.iter().rev() {
        let sent = layer.join("work");
        copy(&sent, &work).step(format_args!("copy the files in {}", sent.display()))?;
    }
    for volume in &launch.volumes {
        show(volume, &work)?;
        if !volume.read_only {
            show(volume, &scratch.join(Volume::LINKS))?;
        }
    }
    // The link is to the folder above: `cp -r` and `tar` would take one at the end of a path for all that there is.
    let short = short_path::make(scratch, &launch.logs);
    let temporary = short.join("tmp");
    let work = match short_path::is_one_word(&work) {
        true => work,
        false => short.join("work"),
    };
    let text = |path: &Path| path.to_str().map(str::to_owned);
    let (work, temporary) = text(&work)
        .zip(text(&temporary))
        .ok_or("the working directory path is not valid UTF-8")?;
    let mut program = program.clone();
    if program.cwd.is_empty() {
        program.cwd.clone_from(&work);
    }
    // What only the machine has in a `/work` of its own is meant as it stands.
    let is_ours = |name: &str| is_in(Path::new(&work), name) || !is_in_machines_work(name);
    if let Some(home) = program.env.get("HOME") {
        // Not by the short link: once that is removed, what is written to a volume beneath it would be lost.
        program.env.set("HOME", moved(home, &work, |_| true));
    }
    program.cwd = moved(&program.cwd, &work, |_| true);
    let names_it = |told: &String| work_paths(told).any(|(_, name)| is_ours(name));
    if !short_path::is_one_word(Path::new(&work)) && program.argv.iter().any(names_it) {
        return Err(format!(
            "the command uses /work, which is {work:?} here, and a shell-safe link to it cannot be created in /tmp: use relative paths"
        ).into());
    }
    let pairs = program.env.iter();
    program.env = pairs
        .map(|(name, value)| (name, moved(value, &work, is_ours)))
        .collect();
    for told in &mut program.argv {
        *told = moved(told, &work, is_ours);
    }
    program.env.set_default("TMPDIR", temporary);
    Ok(program)
}

/// A volume for a process that sees the machine as it is: a link in its working directory. That it is to be read only binds nobody there.
fn show(volume: &Volume, work: &Path) -> SetupResult<()> {
    let failed = |e| super::volumes::source_error(&volume.path, e);
    fs::metadata(&volume.path).map_err(failed)?;
    let Ok(beneath) = volume.at.strip_prefix(program::DEFAULT_DIRECTORY) else {
        let leads_there = || fs::canonicalize(&volume.at).is_ok_and(|real| real == volume.path);
        return match volume.at == volume.path || leads_there() {
            true => Ok(()),
            false => Err(format!(
                "cannot mount {} at {} for an unsandboxed process: use a path in the working directory",
                volume.path.display(),
                volume.at.display()
            ).into()),
        };
    };
    let at = work.join(beneath);
    if let Some(parent) = at.parent() {
        fs::create_dir_all(parent).map_err(failed)?;
    }
    // It covers what was sent for its place, as in a sandbox; never what is beneath another volume, which is the machine's.
    let real = |path: &Path| fs::canonicalize(path).ok();
    let is_own = real(work).is_some_and(|work| real(&at) == Some(work.join(beneath)));
    if is_own && !at.is_symlink() && beneath.file_name().is_some() {
        let covered = if at.is_dir() {
            fs::remove_dir_all(&at)
        } else {
            fs::remove_file(&at)
        };
        covered.map_err(failed)?;
    }
    match std::os::unix::fs::symlink(&volume.path, &at) {
        // After a restart.
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists && at.is_symlink() => Ok(()),
        linked => linked.map_err(failed),
    }
}

/// Copies what is in a directory that this node has written itself: files, links and directories.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if target.is_symlink() {
            fs::remove_file(&target)?;
        }
        if entry.file_type()?.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, &target)?;
        } else if entry.file_type()?.is_dir() {
            fs::create_dir_all(&target)?;
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
            // Build tools go by it. Who may not write the file that it copied has the time of now.
            let changed = entry.metadata()?.modified()?;
            let _ = fs::File::open(&target).and_then(|file| file.set_modified(changed));
        }
    }
    Ok(())
}
