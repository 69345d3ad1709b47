//! Sets modification times so that build tools notice copied files even when the archive has only
//! whole seconds.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::OwnedFd;

use rustix::fs::{self as at, Mode, OFlags, Stat, Timespec};
use rustix::time::{ClockId, clock_gettime};
use tar::Entry;

/// Larger files are no sources.
const SOURCE_MAX: u64 = 1 << 20;
/// So many seconds a file may be ahead by earlier changes that came quickly.
const AHEAD_MAX: i64 = 60;

/// The beginning of a second.
pub(crate) fn whole(seconds: u64) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(seconds).unwrap_or(0),
        tv_nsec: 0,
    }
}

/// When an entry was changed, as exactly as its archive says.
pub(super) fn modified(entry: &mut Entry<'_, impl Read>) -> io::Result<Timespec> {
    let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
    let exact = records
        .find(|record| record.key_bytes() == b"mtime")
        .and_then(|record| prism_image::parse_pax_time(record.value_bytes()).ok());
    match exact {
        Some((tv_sec, nanos)) => Ok(Timespec {
            tv_sec,
            tv_nsec: nanos.into(),
        }),
        None => entry.header().mtime().map(whole),
    }
}

/// The time for `new`, which was changed at `changed`, or within that second if it is a whole one, and replaces `old` under a name in a folder.
pub(crate) fn replacing(
    place: (&OwnedFd, &OsStr),
    old: &Stat,
    new: &mut File,
    changed: Timespec,
) -> Timespec {
    let before = Timespec {
        tv_sec: old.st_mtime,
        tv_nsec: old.st_mtime_nsec.try_into().unwrap_or(0),
    };
    // Archives that a program makes from memory often have no times.
    let changed = match changed.tv_sec {
        0 if is_same(place, new) == Some(true) => return before,
        0 => whole(clock_gettime(ClockId::Realtime).tv_sec.unsigned_abs()),
        _ => changed,
    };
    let is_close = (0..=AHEAD_MAX).contains(&before.tv_sec.saturating_sub(changed.tv_sec));
    match is_close.then(|| is_same(place, new)).flatten() {
        // Python goes by the size and the whole second.
        Some(false) => Timespec {
            tv_sec: before.tv_sec.saturating_add(1),
            tv_nsec: 0,
        },
        // The later second that it was given stays: Python may have compiled the version before.
        Some(true) if before.tv_nsec == 0 && before.tv_sec > changed.tv_sec => before,
        _ if changed.tv_nsec > 0 => changed,
        Some(true) if before.tv_sec == changed.tv_sec => before,
        // After whatever was built within that second.
        _ => {
            let end = Timespec {
                tv_nsec: 999_999_999,
                ..changed
            };
            clock_gettime(ClockId::Realtime).clamp(changed, end)
        }
    }
}

/// Whether both have the same content, if they are small and of one size.
fn is_same(place: (&OwnedFd, &OsStr), new: &mut File) -> Option<bool> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let old = File::from(at::openat(place.0, place.1, flags, Mode::empty()).ok()?);
    let size = new.metadata().ok()?.len();
    if size > SOURCE_MAX || size != old.metadata().ok()?.len() {
        return None;
    }
    new.rewind().ok()?;
    let content = |file: &File| {
        let mut all = Vec::new();
        file.take(SOURCE_MAX)
            .read_to_end(&mut all)
            .ok()
            .and(Some(all))
    };
    Some(content(&old)? == content(new)?)
}
