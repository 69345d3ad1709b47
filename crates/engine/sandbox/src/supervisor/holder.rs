//! Records the owning supervisor in the lock file. A copied or moved data directory can then detect
//! work still running at the old location and avoid running it twice.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Its name in the directory.
pub const LOCK: &str = "supervisor.lock";

/// Writes this process into the lock that it took of `dir`.
pub fn sign(mut lock: &File, dir: &Path) -> io::Result<()> {
    let pid = std::process::id();
    let began = began(pid).unwrap_or_default();
    lock.set_len(0)?;
    lock.rewind()?;
    lock.write_all(format!("{pid} {began} ").as_bytes())?;
    lock.write_all(dir.as_os_str().as_bytes())
}

/// The supervisor that still runs something for this data at another place, for people.
pub fn elsewhere(lock: &File, dir: &Path) -> Option<String> {
    let (pid, old) = busy(lock).filter(|(_, old)| old != dir)?;
    Some(format!(
        "work started from this data directory's previous location, {}, is still \
         running and would run twice. If that server is still in use, do not start \
         this copy. If you moved the data here, stop that work and try again: kill \
         {pid}",
        old.display()
    ))
}

/// Where this directory was when its supervisor began, if it was moved since. That still has the paths of the old place.
pub fn moved_from(dir: &Path) -> Option<PathBuf> {
    let (_, _, old) = signed(&File::open(dir.join(LOCK)).ok()?)?;
    (fs::canonicalize(dir).ok()? != old).then_some(old)
}

/// Whether a supervisor of this directory runs anything.
pub fn still_runs(dir: &Path) -> bool {
    File::open(dir.join(LOCK)).is_ok_and(|lock| busy(&lock).is_some())
}

/// The service of systemd that the supervisor of this directory is in together with this process, and so ends with.
pub fn shared_service(dir: &Path) -> Option<String> {
    let (pid, ..) = signed(&File::open(dir.join(LOCK)).ok()?)?;
    let service = |pid: u32| {
        let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
        let path = groups
            .lines()
            .find_map(|line| line.strip_prefix("0::/system.slice/"))?;
        path.split('/')
            .find(|part| part.ends_with(".service"))
            .map(str::to_owned)
    };
    service(pid).filter(|unit| Some(unit) == service(std::process::id()).as_ref())
}

/// Who signed the lock last, if it lives and runs something, and for which directory.
fn busy(lock: &File) -> Option<(u32, PathBuf)> {
    let (pid, since, dir) = signed(lock)?;
    // After a restart of the machine another process may have the number.
    (began(pid) == Some(since) && !is_idle(pid)).then_some((pid, dir))
}

/// The process that signed the lock last, when that began, and for which directory.
fn signed(mut lock: &File) -> Option<(u32, u64, PathBuf)> {
    let mut said = Vec::new();
    lock.rewind()
        .and_then(|()| lock.read_to_end(&mut said))
        .ok()?;
    let mut parts = said.splitn(3, |b| *b == b' ');
    let mut number = || std::str::from_utf8(parts.next()?).ok()?.parse::<u64>().ok();
    let (pid, since) = (u32::try_from(number()?).ok()?, number()?);
    let dir = PathBuf::from(std::ffi::OsStr::from_bytes(parts.next()?));
    Some((pid, since, dir))
}

/// When a process began, in ticks since the machine did.
fn began(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name before it may hold anything.
    let (_, after) = stat.rsplit_once(") ")?;
    after.split(' ').nth(19)?.parse().ok()
}

/// Whether a supervisor has no children but its spawners, which are copies of it, its launcher and relays. Then it ends by itself.
fn is_idle(supervisor: u32) -> bool {
    // Both can be read by everybody, and a sandbox's first process has a number more.
    let kind = |pid: &str| {
        let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let numbers = status.lines().find(|line| line.starts_with("NSpid:"))?;
        let lives = !status.contains("\nState:\tZ");
        lives.then(|| (command, numbers.split_whitespace().count()))
    };
    let Some(own) = kind(&supervisor.to_string()) else {
        // It is over, and only not reaped yet.
        return true;
    };
    fs::read_to_string(format!("/proc/{supervisor}/task/{supervisor}/children")).is_ok_and(
        |children| {
            // One that is over has no kind any more.
            let mut kinds = children.split_whitespace().filter_map(kind);
            kinds.all(|kind| {
                kind == own
                    || crate::launcher::is_command_line(&kind.0)
                    || crate::relay::is_command_line(&kind.0)
            })
        },
    )
}
