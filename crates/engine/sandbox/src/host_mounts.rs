//! Tracks host mounts under `/usr`. A template contains only the mounts that existed when it was
//! built and does not trigger automounts.

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::time::{Duration, Instant};

use prism_sys::process::{self, Fork, SingleThread};

/// The table is long on some machines, and tasks begin by the thousand.
const REREAD: Duration = Duration::from_secs(1);
/// How long everything waits for a file server.
const PATIENCE: Duration = Duration::from_secs(3);

thread_local! {
    static LAST: Cell<Option<(Instant, u64)>> = const { Cell::new(None) };
}

/// Differs once something was mounted or unmounted there.
pub fn digest() -> u64 {
    if let Some((_, digest)) = LAST.get().filter(|(read, _)| read.elapsed() < REREAD) {
        return digest;
    }
    let mut hasher = DefaultHasher::new();
    shown(&table()).for_each(|mount| mount.hash(&mut hasher));
    LAST.set(Some((Instant::now(), hasher.finish())));
    hasher.finish()
}

/// The places beneath a folder that an automounter has.
fn automatic(top: &Path) -> Vec<String> {
    let table = table();
    let all = all(&table)
        .filter(|mount| mount.kind == "autofs" && Path::new(mount.point).starts_with(top));
    all.map(|mount| mount.point.to_owned()).collect()
}

/// Has the automounter mount what it would at the first look beneath a folder, however long that takes.
pub fn demand_beneath(top: &Path) {
    automatic(top)
        .iter()
        .for_each(|at| drop(std::fs::read_dir(at)));
}

/// The same beneath `/usr`, for a process that must not wait long.
pub fn demand(proof: SingleThread) {
    LAST.set(None);
    let top = Path::new("/usr");
    if automatic(top).is_empty() {
        return;
    }
    match process::fork(proof, 0, None) {
        Ok(Fork::Child) => {
            demand_beneath(top);
            process::exit(0)
        }
        Ok(Fork::Parent(pid)) => {
            let began = Instant::now();
            while matches!(process::reap(Some(pid), false), Ok(None)) {
                if began.elapsed() > PATIENCE {
                    // The mount goes on, and changes the digest when it is there.
                    let _it_may_be_over = process::kill(pid.cast_signed(), libc::SIGKILL);
                    return;
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        // Whoever makes the template next will say why.
        Err(_) => {}
    }
}

#[derive(Hash)]
struct Mount<'a> {
    id: &'a str,
    point: &'a str,
    kind: &'a str,
}

fn table() -> String {
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    String::from_utf8_lossy(&table).into_owned()
}

/// The places in `/proc` that something is mounted on.
pub fn in_proc() -> Vec<String> {
    let table = table();
    let points = all(&table).map(|mount| mount.point);
    let covered = points.filter(|point| point.starts_with("/proc/"));
    covered.map(str::to_owned).collect()
}

fn shown(table: &str) -> impl Iterator<Item = Mount<'_>> {
    all(table).filter(|mount| Path::new(mount.point).starts_with("/usr"))
}

fn all(table: &str) -> impl Iterator<Item = Mount<'_>> {
    table.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let (id, point) = (fields.next()?, fields.nth(3)?);
        let kind = fields.skip_while(|field| *field != "-").nth(1)?;
        Some(Mount { id, point, kind })
    })
}
