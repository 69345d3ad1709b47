//! Prepares a program's working directory, files and streams, and explains exec failures.

use std::borrow::Cow;
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path};

use prism_runtime::{InlineFile, Program};
use prism_sys::start_error::{StartError, StartErrorKind};
use prism_sys::{process, stdio};
use prism_types::MessageMarker;

use super::{SetupResult, Stdio, StepContext, WAKE};
use crate::hints;

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Where a program works unless it says otherwise.
pub const DEFAULT_DIRECTORY: &str = "/work";

/// Where a program is to work, with its home in place of `~`.
pub fn directory(program: &Program) -> Cow<'_, str> {
    let home = program.env.get("HOME");
    match program.cwd.strip_prefix('~').zip(home) {
        Some((rest, home)) => format!("{home}{rest}").into(),
        None if program.cwd.is_empty() => DEFAULT_DIRECTORY.into(),
        None => program.cwd.as_str().into(),
    }
}

/// Makes and enters the working directory and writes the files into it. Inside a sandbox this happens after the change of root,
/// as root inside, so no link in an image leads anywhere else.
pub fn enter(program: Option<&Program>, files: &[InlineFile]) -> SetupResult<()> {
    let dir = &*program.map_or(DEFAULT_DIRECTORY.into(), directory);
    if !dir.starts_with('/') {
        return Err(format!("working directory {dir:?} is not absolute").into());
    }
    if std::env::set_current_dir(dir).is_err() {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(dir)
            .step(format_args!("create working directory {dir}"))?;
        std::env::set_current_dir(dir).step(format_args!("enter working directory {dir}"))?;
    }
    // A directory that is not beneath the root any more has no name (CVE-2024-21626).
    let name = std::env::current_dir().step("get the working directory")?;
    if !name.is_absolute() {
        return Err("the working directory is outside the root".into());
    }
    files.iter().try_for_each(write_file)
}

fn write_file(file: &InlineFile) -> SetupResult<()> {
    let path = Path::new(&file.path);
    let plain = path.components().all(|c| matches!(c, Component::Normal(_)));
    if !plain || file.path.is_empty() {
        return Err(format!("file {:?} is outside the working directory", file.path).into());
    }
    if let Some(parent) = path.parent().filter(|p| !p.as_os_str().is_empty()) {
        fs::create_dir_all(parent).step(format_args!("create the directory of {:?}", file.path))?;
    }
    fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(file.mode & 0o777)
        .custom_flags(libc::O_NOFOLLOW)
        .open(path)
        .and_then(|mut f| f.write_all(&file.content))
        .step(format_args!("write file {:?}", file.path))
}

/// The folders in which a program is looked for.
pub fn path_of(program: &Program) -> &str {
    program.env.get("PATH").unwrap_or(DEFAULT_PATH)
}

/// Everything that the exec needs, allocated.
pub fn plan(program: &Program) -> SetupResult<process::SpawnPlan> {
    let name = program.argv.first().ok_or("the program name is empty")?;
    let paths: Vec<String> = if name.contains('/') {
        vec![name.clone()]
    } else {
        // A command of one line is run by `sh`, whatever its job has made of the path.
        let last = (name == "sh").then_some("/bin");
        path_of(program)
            .split(':')
            .filter(|dir| !dir.is_empty())
            .chain(last)
            .map(|dir| format!("{dir}/{name}"))
            .collect()
    };
    let mut plan = process::SpawnPlan::new(&paths, &program.argv, program.env.iter())
        .step("prepare the program's arguments")?;
    plan.terminal = program.tty.is_some();
    Ok(plan)
}

/// [`why`], in the process that tried it.
pub fn why_here(program: &Program, error: &io::Error) -> StartError {
    let name = program.argv.first().map_or("", String::as_str);
    why((name, path_of(program)), Path::new(""), error)
}

/// Why a program could not be started, for people. Relative names are from `dir`; if that is empty, from where this process is.
pub fn why((name, path): (&str, &str), dir: &Path, error: &io::Error) -> StartError {
    let message = match error.raw_os_error() {
        Some(libc::ENOENT) => return missing(name, path, dir),
        Some(libc::EACCES) if hints::is_noexec(&dir.join(name)) => {
            let message = format!(
                "program is not executable: {name} is on a file system {noexec}; {}",
                hints::ELSEWHERE,
                noexec = MessageMarker::NoexecMount
            );
            return StartError::new(StartErrorKind::NoexecMount, message);
        }
        Some(libc::EACCES) if is_closed_to_others(name, path, dir) => format!(
            "program is not executable: {name} must be accessible to all users to run in a sandbox: run chmod -R o+rX on its installation directory"
        ),
        Some(libc::EACCES) => format!("program is not executable: {name}"),
        Some(libc::ENOEXEC) => format!("not a program (no #! line and no known format): {name}"),
        _ => format!("start {name}: {error}"),
    };
    message.into()
}

/// Whether a program is a stranger's, who alone may run it or enter its folder, as after an installation under umask 027.
fn is_closed_to_others(name: &str, path: &str, from: &Path) -> bool {
    const STRANGER: u32 = 65_534;
    let is_closed = |at: &Path| {
        fs::metadata(at).is_ok_and(|m| m.uid() == STRANGER && m.mode() & 0o101 == 0o100)
    };
    places(name, path, from).any(|place| place.ancestors().any(is_closed))
}

/// Where a program may be.
fn places<'a>(
    name: &'a str,
    path: &'a str,
    from: &'a Path,
) -> impl Iterator<Item = std::path::PathBuf> + 'a {
    let dirs = match name.contains('/') {
        true => "",
        false => path,
    };
    dirs.split(':').map(move |dir| from.join(dir).join(name))
}

/// The reason of a program that is not there.
fn not_found(name: &str) -> String {
    format!("{missing}{name}", missing = MessageMarker::ProgramNotFound)
}

/// What was not found: the program, or what it needs to be started.
fn missing(name: &str, path: &str, from: &Path) -> StartError {
    let unresolved = |message| StartError::new(StartErrorKind::ProgramUnresolved, message);
    let found = |path| places(name, path, from).find(|at| at.symlink_metadata().is_ok());
    let Some(place) = found(path) else {
        let Some(usual) = found(DEFAULT_PATH) else {
            return StartError::new(StartErrorKind::ProgramAbsent, not_found(name));
        };
        let unexpanded = match path.contains('$') {
            true => " (`$` is not expanded in environment variables)",
            false => "",
        };
        let folder = usual.parent().unwrap_or(&usual).display();
        return unresolved(format!(
            "{}; the configured PATH does not include {folder}{unexpanded}",
            not_found(name)
        ));
    };
    let mut first = Vec::new();
    match fs::File::open(&place) {
        Ok(file) => drop(file.take(256).read_to_end(&mut first)),
        Err(_) => {
            // As many as the kernel follows.
            let next =
                |link: &std::path::PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
            let target = std::iter::successors(next(&place), next)
                .take(40)
                .last()
                .unwrap_or_default();
            let target = target.display();
            return unresolved(format!(
                "{missing}{name} is a link to {target}, which does not exist",
                missing = MessageMarker::ProgramNotFound
            ));
        }
    }
    let line = first.split(|b| *b == b'\n').next().unwrap_or_default();
    let Some(interpreter) = line.strip_prefix(b"#!") else {
        return format!("{name} was built for another system: its dynamic loader is missing")
            .into();
    };
    let interpreter = String::from_utf8_lossy(interpreter);
    if interpreter.ends_with('\r') {
        return format!(
            "{name} has Windows line endings (CR LF), which break its #! line: save it with LF line endings"
        ).into();
    }
    let interpreter = interpreter.split_whitespace().next().unwrap_or_default();
    unresolved(format!(
        "{missing}{interpreter}, which is the #! interpreter of {name}; a sandbox sees only the host's /usr or its image",
        missing = MessageMarker::ProgramNotFound
    ))
}

/// Number of a descriptor that is kept until the exec.
pub const KEPT: u32 = 4;

/// Puts the streams at 0 to 2 and the wake-up descriptor at 3, and closes everything else that was inherited but `keep`, if it is
/// given, which goes to [`KEPT`] until an exec; so long does the wake-up descriptor stay unless it is `for_long`.
pub fn place(
    wake: BorrowedFd<'_>,
    stdio: Stdio,
    tty: Option<(u16, u16)>,
    keep: Option<BorrowedFd<'_>>,
    for_long: bool,
) -> SetupResult<()> {
    let keep = keep
        .map(|fd| stdio::copy_above(fd, 10).step("keep a descriptor"))
        .transpose()?;
    let wake = stdio::copy_above(wake, 10).step("keep the wake-up descriptor")?;
    let mut ends: [Option<OwnedFd>; 3] = [stdio.input, stdio.output, stdio.error];
    if let (Some((rows, columns)), Some(socket)) = (tty, stdio.terminal) {
        let (master, slave) = stdio::open_terminal(rows, columns).step("open a terminal")?;
        // Backspace is to erase a character, not a byte.
        if let Ok(mut modes) = rustix::termios::tcgetattr(&slave) {
            modes.input_modes |= rustix::termios::InputModes::IUTF8;
            let _ =
                rustix::termios::tcsetattr(&slave, rustix::termios::OptionalActions::Now, &modes);
        }
        stdio::send_fd(socket.as_fd(), master.as_fd())
            .step("pass the terminal to the supervisor")?;
        let copy = |fd: BorrowedFd<'_>| stdio::copy_above(fd, 10).step("copy the terminal");
        ends = [
            Some(copy(slave.as_fd())?),
            Some(copy(slave.as_fd())?),
            Some(copy(slave.as_fd())?),
        ];
    }
    // First away from the low numbers, so that placing one does not close another.
    let mut high = Vec::with_capacity(3);
    for end in ends {
        let fd = match end {
            Some(fd) => fd,
            None => fs::OpenOptions::new()
                .read(true)
                .write(true)
                .open("/dev/null")
                .step("open /dev/null")?
                .into(),
        };
        high.push(stdio::copy_above(fd.as_fd(), 10).step("move a stream")?);
    }
    for (number, fd) in (0..).zip(&high) {
        stdio::place(fd.as_fd(), number).step("redirect a standard stream")?;
    }
    stdio::place(wake.as_fd(), WAKE.unsigned_abs()).step("duplicate the wake-up descriptor")?;
    let mut first = WAKE.unsigned_abs() + 1;
    if let Some(keep) = keep {
        stdio::place(keep.as_fd(), KEPT).step("duplicate a descriptor")?;
        stdio::close_on_exec(KEPT.cast_signed()).step("set close-on-exec")?;
        if !for_long {
            stdio::close_on_exec(WAKE).step("set close-on-exec")?;
        }
        std::mem::forget(keep);
        first = KEPT + 1;
    }
    // Their numbers are closed by the range below, together with all that the supervisor had open.
    high.into_iter().for_each(std::mem::forget);
    std::mem::forget(wake);
    stdio::close_range(first, u32::MAX).step("close inherited descriptors")
}
