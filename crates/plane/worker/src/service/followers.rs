//! Tracks clients that follow live output. Their position is written to
//! [`prism_runtime::readers_file`] so that the runtime retains unread output.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use prism_fs::{AtomicWrite, Durability};
use prism_runtime::{BootMs, readers_file, readers_text};

/// So long a reader counts after it was last heard of, milliseconds; one that waits for a slow client says every few seconds that it is
/// there.
const COUNTS: u64 = 30_000;
/// So long the place of one that has left counts: another may be at the same, and says so every 5 s.
const LEFT: u64 = 7_000;
/// How often the file is written for a reader that stays where it is.
const AGAIN: u64 = 10_000;

/// All of them on this node.
#[derive(Debug, Default)]
pub struct LogFollowers(Mutex<HashMap<PathBuf, FollowedStream>>);

/// Those of one stream.
#[derive(Debug, Default)]
struct FollowedStream {
    /// Where they are, and until when that counts. Two at the same place are one, until the second is heard of again.
    readers: BTreeMap<u64, BootMs>,
    /// The first of them in the file, and when that was written.
    written: Option<(u64, BootMs)>,
}

impl FollowedStream {
    fn moves(&mut self, from: u64, to: u64, now: BootMs) {
        self.readers.retain(|_, until| *until > now);
        self.readers.remove(&from);
        self.readers.insert(to, BootMs(now.0 + COUNTS));
    }

    fn write(&mut self, path: &Path, now: BootMs) -> io::Result<()> {
        let readers = self.readers.iter();
        let text = readers_text(readers.map(|(offset, until)| (*offset, *until)));
        let written = AtomicWrite::new(path)
            .via_extension("readers.new")
            .mode(0o666)
            .durability(Durability::None)
            .write(text.as_bytes());
        match written {
            Ok(()) => self.written = self.readers.keys().next().map(|first| (*first, now)),
            // Nothing was printed yet.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }

    /// Whether the runtime is to be told: of each `step` bytes, and at times of one that stays.
    fn is_news(&self, step: u64, now: BootMs) -> bool {
        let first = self.readers.keys().next().copied().unwrap_or(0);
        self.written
            .is_none_or(|(was, at)| first < was || first >= was + step || now.0 >= at.0 + AGAIN)
    }
}

impl LogFollowers {
    /// The reader at this offset has left.
    pub fn leaves(&self, (dir, stream): (&Path, &str), at: u64, now: BootMs) -> io::Result<()> {
        let path = dir.join(readers_file(stream));
        let mut all = self.0.lock();
        all.get_mut(&path).map_or(Ok(()), |followed| {
            followed
                .readers
                .entry(at)
                .and_modify(|until| *until = BootMs(now.0 + LEFT));
            followed.write(&path, now)
        })
    }

    /// A reader of a stream in `dir` that wanted output from one offset wants it from another now. Of a log of which `keep` bytes stay
    /// the file is as exact as it needs to be.
    pub fn moves(
        &self,
        (dir, stream): (&Path, &str),
        (from, to): (u64, u64),
        (keep, now): (u64, BootMs),
    ) -> io::Result<()> {
        let path = dir.join(readers_file(stream));
        let mut all = self.0.lock();
        let followed = all.entry(path.clone()).or_default();
        followed.moves(from, to, now);
        if !followed.is_news(keep / 16, now) {
            return Ok(());
        }
        followed.write(&path, now)?;
        all.retain(|_, followed| followed.readers.values().any(|until| *until > now));
        Ok(())
    }
}
