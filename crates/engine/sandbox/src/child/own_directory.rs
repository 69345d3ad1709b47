//! The working directory of a plain run that has one of its own: what `/work` is in a sandbox, with copies of the files that were sent, and a
//! place for temporary files beside it.

use std::fs;
use std::io;
use std::path::Path;

use prism_runtime::{Launch, Program, Volume};

use super::{Named, Step, program};

/// Makes it beneath `scratch`, fills it and enters it. Answers the program as it is there: where it was told of `/work`, it is told of this.
pub fn enter(scratch: &Path, launch: &Launch, program: &Program) -> Step<Program> {
    let program = make(scratch, launch, program)?;
    program::enter(Some(&program), &launch.files)?;
    Ok(program)
}

/// The same without entering it, nor what is written there then.
pub fn make(scratch: &Path, launch: &Launch, program: &Program) -> Step<Program> {
    let (work, temporary) = (scratch.join("work"), scratch.join("tmp"));
    for dir in [&work, &temporary] {
        fs::create_dir_all(dir).step(format_args!("make directory {}", dir.display()))?;
    }
    // The topmost layer comes last and wins.
    for layer in launch.laid_over().rev() {
        let sent = layer.join("work");
        copy(&sent, &work).step(format_args!("copy the files in {}", sent.display()))?;
    }
    for volume in launch.volumes() {
        show(&volume, &work)?;
        if !volume.read_only {
            show(&volume, &scratch.join(Volume::LINKS))?;
        }
    }
    // The link is to the folder above: `cp -r` and `tar` would take one at the end of a path for all that there is.
    let temporary = crate::short_path::make(scratch, &launch.logs).join("tmp");
    let text = |path: &Path| path.to_str().map(str::to_owned);
    let (work, temporary) = text(&work)
        .zip(text(&temporary))
        .ok_or("the path of the working directory is no text")?;
    let mut program = program.clone();
    if program.cwd.is_empty() {
        program.cwd.clone_from(&work);
    }
    // Where the machine has a `/work` of its own, only what was sent is meant by the same name.
    let has_own = Path::new(program::DEFAULT_DIRECTORY).exists();
    let is_sent = |beneath: &str| !has_own || is_in(Path::new(&work), beneath);
    for told in program.env.iter_mut().filter(|(name, _)| name == "HOME") {
        told.1 = moved(&told.1, &work, &|_| true);
    }
    program.cwd = moved(&program.cwd, &work, &|_| true);
    let values = program.env.iter_mut().map(|(_, value)| value);
    for told in values.chain(&mut program.argv) {
        *told = moved(told, &work, &is_sent);
    }
    if program.env.iter().all(|(name, _)| name != "TMPDIR") {
        program.env.push(("TMPDIR".to_owned(), temporary));
    }
    Ok(program)
}

/// A volume for a process that sees the machine as it is: a link in its working directory. That it is to be read only binds nobody there.
fn show(volume: &Volume, work: &Path) -> Step<()> {
    let named = format_args!("show {}", volume.path.display());
    fs::metadata(&volume.path).step(named)?;
    let Ok(beneath) = volume.at.strip_prefix(program::DEFAULT_DIRECTORY) else {
        return match volume.at == volume.path {
            true => Ok(()),
            false => Err(format!(
                "{} is to be seen at {}, and a plain process sees the machine's own: use a place in the working directory",
                volume.path.display(),
                volume.at.display()
            )),
        };
    };
    let at = work.join(beneath);
    if let Some(parent) = at.parent() {
        fs::create_dir_all(parent).step(named)?;
    }
    match std::os::unix::fs::symlink(&volume.path, &at) {
        // After a restart.
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists && at.is_symlink() => Ok(()),
        linked => linked.step(named),
    }
}

/// Whether what follows `/work` in a text begins with the name of something in a directory.
fn is_in(work: &Path, beneath: &str) -> bool {
    let Some(path) = beneath.strip_prefix('/') else {
        return false;
    };
    let ends = |c: char| c.is_whitespace() || "/:;,'\"&|<>()".contains(c);
    let name = path.split(ends).next().unwrap_or_default();
    !name.is_empty() && work.join(name).symlink_metadata().is_ok()
}

/// A text with `/work` as it is in `work`, wherever a path begins that `is_ours`, by what follows: in a command line, after `=`, between `:`.
/// Longer names stay.
fn moved(told: &str, work: &str, is_ours: &impl Fn(&str) -> bool) -> String {
    let goes_on = |c: char| c.is_alphanumeric() || "_-.~".contains(c);
    let mut text = String::with_capacity(told.len());
    let mut rest = told;
    while let Some(at) = rest.find(program::DEFAULT_DIRECTORY) {
        let (before, found) = rest.split_at(at);
        let after = &found[program::DEFAULT_DIRECTORY.len()..];
        let last = before.chars().next_back().or(text.chars().next_back());
        let begins = !last.is_some_and(|c| goes_on(c) || c == '/' || c == '}');
        let whole = begins && !after.starts_with(goes_on) && is_ours(after);
        text.push_str(before);
        text.push_str(if whole {
            work
        } else {
            program::DEFAULT_DIRECTORY
        });
        rest = after;
    }
    text.push_str(rest);
    text
}

/// Copies what is in a directory that this node has written itself: files and directories.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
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

#[cfg(test)]
mod tests {
    use super::{is_in, moved};

    #[test]
    fn only_paths_in_the_working_directory_are_moved() {
        for (told, there) in [
            ("/work", "/s/1"),
            ("/work/train.py", "/s/1/train.py"),
            ("/worker", "/worker"),
            ("wc -l /work/x > /work/y", "wc -l /s/1/x > /s/1/y"),
            ("--output=/work/out.csv", "--output=/s/1/out.csv"),
            ("/usr/lib:/work/lib:/work", "/usr/lib:/s/1/lib:/s/1"),
            ("cd \"/work\"; ls", "cd \"/s/1\"; ls"),
            (
                "/home/ann/work/x $HOME/work /work.old",
                "/home/ann/work/x $HOME/work /work.old",
            ),
            ("https://host/work/x", "https://host/work/x"),
            ("", ""),
        ] {
            assert_eq!(moved(told, "/s/1", &|_| true), there);
        }
    }

    #[test]
    fn the_machines_own_directory_of_that_name_stays() {
        let work = tempfile::tempdir().unwrap();
        std::fs::write(work.path().join("train.py"), "").unwrap();
        let told = "python3 /work/train.py /work/ann/data.csv > /work/out; ls /work";
        assert_eq!(
            moved(told, "/s/1", &|beneath| is_in(work.path(), beneath)),
            "python3 /s/1/train.py /work/ann/data.csv > /work/out; ls /work"
        );
    }
}
