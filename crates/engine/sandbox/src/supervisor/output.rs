//! Copies a run's output from its pipe or terminal into a bounded set of segment files.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Instant;

use prism_faults::point;
use prism_runtime::{RuntimeError, first_wanted, readers_file};
use prism_types::MessageMarker;

use super::leases::boot_now;

/// Most that is read from one stream before the others get their turn.
const TURN: usize = 256 << 10;

/// So much of a stream waits in memory for room on the disk before its writer waits.
const HELD_MAX: usize = 64 << 10;

const SMALLEST_SEGMENT: u64 = 64 << 10;
const UNLIMITED_SEGMENT: u64 = 4 << 20;

/// What came of reading a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// Nothing more now.
    Dry,
    /// There may be more; it was another's turn.
    More,
    /// Every writer is gone.
    Over,
}

/// One stream of a run.
#[derive(Debug)]
pub struct Stream {
    source: File,
    segments: Segments,
}

impl Stream {
    /// `source` is the reading end, which must not block. Files are named `<name>.<offset>` in `dir`, which is made at the first
    /// byte; `keep` is how many bytes are kept (0 for all).
    pub fn new(source: OwnedFd, dir: &Path, name: &'static str, keep: u64) -> Self {
        Self {
            source: source.into(),
            segments: Segments::new(dir, name, keep),
        }
    }

    /// Continues the segments of earlier launches, which count against the same size limit.
    pub fn append_to_existing(&mut self) {
        self.segments.must_resume = true;
    }

    /// Until then output is kept for a reader that is about to come: of a command that somebody has asked for just now.
    pub fn expect_reader(&mut self, until: Instant) {
        self.segments.expect_reader(until);
    }

    /// Closes the current segment file until more output arrives.
    pub fn close_file(&mut self) {
        self.segments.must_reopen |= self.segments.file.take().is_some();
    }

    /// Whether it is stuck because a reader has not got yet what would have to be dropped.
    pub fn waits_for_reader(&self) -> bool {
        self.segments.waits_for_reader
    }

    /// The reading end.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.source.as_fd()
    }

    /// Takes what is there, up to one turn's worth. While the disk is full a writer soon waits, as for any full pipe.
    pub fn pump(&mut self, buffer: &mut [u8]) -> ReadOutcome {
        if self.is_stuck() && !self.segments.save() {
            return ReadOutcome::Dry;
        }
        self.take(buffer)
    }

    /// Whether some process still holds the other end.
    pub fn has_writers(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};
        let mut source = [PollFd::new(&self.source, PollFlags::IN)];
        poll(&mut source, Some(&Timespec::default())).is_ok()
            && !source[0].revents().contains(PollFlags::HUP)
    }

    /// Whether something waits to be written.
    pub fn holds(&self) -> bool {
        !self.segments.held.is_empty()
    }

    /// Writes what waits, as far as that is possible by now; whether that is all.
    pub fn save(&mut self) -> bool {
        self.segments.save()
    }

    /// Whether so much waits for room on the disk that no more is read.
    pub fn is_stuck(&self) -> bool {
        self.segments.held.len() >= HELD_MAX
    }

    fn take(&mut self, buffer: &mut [u8]) -> ReadOutcome {
        let mut taken = 0;
        while taken < TURN {
            match self.source.read(buffer) {
                Ok(0) => return ReadOutcome::Over,
                Ok(n) => {
                    self.segments.write(&buffer[..n]);
                    taken += n;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return ReadOutcome::Dry,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                // A terminal whose last user is gone says EIO.
                Err(_) => return ReadOutcome::Over,
            }
        }
        ReadOutcome::More
    }

    /// Takes all that is there. Only for streams without living writers, or whose writers do not count any more.
    pub fn drain(&mut self, buffer: &mut [u8]) -> ReadOutcome {
        // A pipe holds at most a mebibyte; a writer that goes on regardless is cut off.
        for _ in 0..16 {
            let flow = self.take(buffer);
            if flow != ReadOutcome::More {
                return flow;
            }
        }
        ReadOutcome::More
    }

    /// The reading end, and the files if something still waits for room in them.
    pub fn into_parts(mut self) -> (File, Option<Segments>) {
        let saved = self.segments.held.is_empty() || self.segments.save();
        (self.source, (!saved).then_some(self.segments))
    }

    /// The stream's name.
    pub fn name(&self) -> &'static str {
        self.segments.name
    }

    /// Bytes that came and are not kept any more.
    pub fn dropped(&self) -> u64 {
        let oldest = self.segments.starts.front().copied().unwrap_or(0);
        oldest.saturating_sub(self.segments.first_offset)
    }

    /// Bytes that came so far.
    pub fn bytes(&self) -> u64 {
        self.segments.offset - self.segments.first_offset + self.segments.held.len() as u64
    }

    /// Why output was not kept, if that happened.
    pub fn trouble(&self) -> Option<&str> {
        self.segments.trouble.as_deref()
    }
}

/// Whether there may be room later: on the disk, or for another open file.
fn is_full(error: &io::Error) -> bool {
    let of_files = [libc::EMFILE, libc::ENFILE, libc::ENOMEM].map(Some);
    of_files.contains(&error.raw_os_error())
        || matches!(
            error.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::WouldBlock
        )
}

/// Makes a directory for output, and those above it that are of the same run. Where more is missing the data was moved, or its disk is not
/// there: output waits until it is back, and begins no other tree beside it.
fn make_last(dir: &Path) -> io::Result<()> {
    const OWN: usize = 3;
    if fs::create_dir(dir).is_ok() {
        return Ok(());
    }
    let missing = dir.ancestors().take_while(|at| !at.exists()).count();
    match missing > OWN {
        true => Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!("{} does not exist", dir.display()),
        )),
        false => fs::create_dir_all(dir),
    }
}

/// The files of a stream, and what waits for room in them.
#[derive(Debug)]
pub struct Segments {
    dir: PathBuf,
    name: &'static str,
    keep: u64,
    file: Option<File>,
    offset: u64,
    /// Offset of this run's first byte. Earlier launches wrote the bytes before it.
    first_offset: u64,
    /// Whether existing segments must be loaded before the first write.
    must_resume: bool,
    /// Whether the newest segment was closed to save a descriptor.
    must_reopen: bool,
    starts: VecDeque<u64>,
    held: Vec<u8>,
    trouble: Option<String>,
    reader_comes: Option<Instant>,
    waits_for_reader: bool,
}

impl Segments {
    fn new(dir: &Path, name: &'static str, keep: u64) -> Self {
        Self {
            dir: dir.to_owned(),
            name,
            keep,
            file: None,
            offset: 0,
            first_offset: 0,
            must_resume: false,
            must_reopen: false,
            starts: VecDeque::new(),
            held: Vec::new(),
            trouble: None,
            reader_comes: None,
            waits_for_reader: false,
        }
    }

    /// Opens the stream `name` in `dir` for appending. It retains `keep` bytes, or all for 0.
    ///
    /// # Errors
    /// The existing segments cannot be opened.
    pub fn open(dir: &Path, name: &'static str, keep: u64) -> io::Result<Self> {
        let mut segments = Self::new(dir, name, keep);
        if dir.exists() {
            segments.resume()?;
        }
        Ok(segments)
    }

    /// The offset of the next byte.
    pub fn end(&self) -> u64 {
        self.offset + self.held.len() as u64
    }

    /// Retains all output until `until`, for a reader that has not registered yet.
    pub fn expect_reader(&mut self, until: Instant) {
        self.reader_comes = Some(until);
    }

    /// Whether what is held waits for a reader, and not for the disk.
    pub fn waits_for_reader(&self) -> bool {
        self.waits_for_reader
    }

    fn size(&self) -> u64 {
        match self.keep {
            0 => UNLIMITED_SEGMENT,
            keep => (keep / 4).max(SMALLEST_SEGMENT),
        }
    }

    fn path(&self, start: u64) -> PathBuf {
        self.dir.join(format!("{}.{start:020}", self.name))
    }

    /// Keeps output. While the disk is full it stays in memory; what cannot be written for another reason is counted and dropped.
    pub fn write(&mut self, bytes: &[u8]) {
        if !self.held.is_empty() {
            self.held.extend_from_slice(bytes);
            self.save();
            return;
        }
        let done = self.put(bytes);
        self.held.extend_from_slice(&bytes[done..]);
    }

    /// Writes what is held, as far as there is room by now; whether that is all.
    pub fn save(&mut self) -> bool {
        let held = std::mem::take(&mut self.held);
        let done = self.put(&held);
        self.held = held;
        self.held.drain(..done);
        self.held.is_empty()
    }

    /// How much of it is dealt with: less than all when the disk is full.
    fn put(&mut self, bytes: &[u8]) -> usize {
        let mut done = 0;
        while done < bytes.len() {
            let start = self.starts.back().copied().unwrap_or(0);
            let room = (start + self.size()).saturating_sub(self.offset);
            if self.file.is_none() || room == 0 {
                match self.next_segment() {
                    Ok(()) => continue,
                    Err(e) if is_full(&e) => return done,
                    Err(e) => {
                        self.fail(&e);
                        self.offset += (bytes.len() - done) as u64;
                        return bytes.len();
                    }
                }
            }
            let most = (bytes.len() - done).min(usize::try_from(room).unwrap_or(usize::MAX));
            let taken = match self.put_some(&bytes[done..done + most]) {
                Ok(taken) => taken,
                Err(e) if is_full(&e) => return done,
                Err(e) => {
                    self.fail(&e);
                    most
                }
            };
            self.offset += taken as u64;
            done += taken;
        }
        done
    }

    fn put_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(file) = &mut self.file else {
            return Ok(0);
        };
        point!("sup.output.before_write")?;
        let taken = loop {
            match file.write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                taken => break taken?,
            }
        };
        if let Err(e) = point!("sup.output.after_write") {
            self.fail(&e);
        }
        Ok(taken)
    }

    /// Loads the existing segments and reopens the newest. Changes nothing on failure.
    fn resume(&mut self) -> io::Result<()> {
        let prefix = format!("{}.", self.name);
        let mut starts: Vec<u64> = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name();
            let digits = name.to_str().and_then(|name| name.strip_prefix(&prefix));
            starts.extend(digits.and_then(|digits| digits.parse::<u64>().ok()));
        }
        starts.sort_unstable();
        if let Some(&newest) = starts.last() {
            let file = File::options().append(true).open(self.path(newest))?;
            self.offset = newest + file.metadata()?.len();
            self.first_offset = self.offset;
            self.file = Some(file);
        }
        self.starts = starts.into();
        self.must_resume = false;
        Ok(())
    }

    fn next_segment(&mut self) -> io::Result<()> {
        if self.starts.is_empty() {
            make_last(&self.dir)?;
        }
        if self.must_resume {
            return self.resume();
        }
        if let Some(&newest) = self.starts.back().filter(|_| self.must_reopen) {
            self.file = match File::options().append(true).open(self.path(newest)) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => None,
                opened => Some(opened?),
            };
            self.must_reopen = false;
            return Ok(());
        }
        let drops = self.to_drop();
        self.waits_for_reader = drops > 0 && self.wants_before(self.end_of(drops - 1));
        if self.waits_for_reader {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.file = None;
        point!("sup.output.before_create")?;
        self.file = Some(File::create(self.path(self.offset))?);
        self.starts.push_back(self.offset);
        for _ in 0..drops {
            point!("sup.output.before_remove")?;
            if let Some(oldest) = self.starts.pop_front() {
                let _ = fs::remove_file(self.path(oldest));
            }
        }
        Ok(())
    }

    /// How many of the oldest files are one too many beside another one that begins now, whose room counts as used.
    fn to_drop(&self) -> usize {
        let most = self.keep.max(2 * SMALLEST_SEGMENT);
        let is_too_old = |start: &&u64| self.offset + self.size() - **start > most;
        match self.keep {
            0 => 0,
            _ => self.starts.iter().take_while(is_too_old).count(),
        }
    }

    /// Offset behind one of the files.
    fn end_of(&self, file: usize) -> u64 {
        self.starts.get(file + 1).copied().unwrap_or(self.offset)
    }

    /// Whether a reader still wants something from before an offset.
    fn wants_before(&self, offset: u64) -> bool {
        let text = fs::read_to_string(self.dir.join(readers_file(self.name)));
        match text {
            Ok(text) => first_wanted(&text, boot_now()).is_some_and(|first| first < offset),
            Err(_) => self
                .reader_comes
                .is_some_and(|until| Instant::now() < until),
        }
    }

    fn fail(&mut self, error: &io::Error) {
        if self.trouble.is_none() {
            let (name, dir) = (self.name, self.dir.display());
            let trouble = format!(
                "some of {name} {not_saved} in {dir}: {error}",
                not_saved = MessageMarker::NotSaved
            );
            super::say(&trouble);
            self.trouble = Some(trouble);
        }
    }
}

/// Bytes on their way into a run.
#[derive(Debug)]
pub struct Input {
    sink: File,
    waiting: VecDeque<u8>,
    closing: bool,
    /// Of a terminal, which cannot be closed: whether a line is begun.
    within_line: Option<bool>,
}

/// Ctrl-D.
const END_OF_FILE: u8 = 4;

/// Most that waits for a run to read it.
const MAX_WAITING: usize = 1 << 20;

impl Input {
    /// `sink` is the writing end, which must not block.
    pub fn new(sink: OwnedFd) -> Self {
        Self {
            sink: sink.into(),
            waiting: VecDeque::new(),
            closing: false,
            within_line: None,
        }
    }

    /// The same for the master of a terminal.
    pub fn of_terminal(master: OwnedFd) -> Self {
        Self {
            within_line: Some(false),
            ..Self::new(master)
        }
    }

    /// The writing end.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.sink.as_fd()
    }

    /// Adds bytes.
    ///
    /// # Errors
    /// When it is closed, or so much waits already that this has to wait too.
    pub fn add(&mut self, bytes: &[u8], eof: bool) -> Result<(), RuntimeError> {
        if self.closing {
            let closed = "standard input is already closed";
            return Err(RuntimeError::Invalid(closed.into()));
        }
        // What is larger by itself would never fit.
        if !self.waiting.is_empty() && self.waiting.len() + bytes.len() > MAX_WAITING {
            return Err(RuntimeError::Busy(format!(
                "{} bytes of standard input are still unread; send the rest later",
                self.waiting.len()
            )));
        }
        self.waiting.extend(bytes);
        let Some(within_line) = &mut self.within_line else {
            self.closing = eof;
            return Ok(());
        };
        *within_line = bytes.last().map_or(*within_line, |last| {
            ![b'\n', b'\r', END_OF_FILE].contains(last)
        });
        if eof {
            // Within a line the first one only passes that on.
            let times = 1 + usize::from(std::mem::take(within_line));
            self.waiting.extend(std::iter::repeat_n(END_OF_FILE, times));
        }
        Ok(())
    }

    /// Writes what fits; `Over` when it can be dropped.
    pub fn push(&mut self) -> ReadOutcome {
        while !self.waiting.is_empty() {
            let (bytes, _) = self.waiting.as_slices();
            match self.sink.write(bytes) {
                Ok(n) => drop(self.waiting.drain(..n)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return ReadOutcome::More,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return ReadOutcome::Over,
            }
        }
        if self.closing {
            ReadOutcome::Over
        } else {
            ReadOutcome::Dry
        }
    }
}

#[cfg(test)]
mod tests {
    use prism_runtime::BootMs;

    use super::*;

    fn segments(dir: &Path, keep: u64) -> Segments {
        Segments::new(&dir.join("logs"), "stdout", keep)
    }

    #[test]
    fn a_closed_segment_is_continued() {
        let dir = tempfile::tempdir().unwrap();
        let source = File::open("/dev/null").unwrap();
        let mut stream = Stream::new(source.into(), dir.path(), "stdout", 0);
        for part in [b"a", b"b"] {
            stream.segments.write(part);
            stream.close_file();
        }
        assert_eq!(fs::read(stream.segments.path(0)).unwrap(), b"ab");
    }

    #[test]
    fn what_a_reader_has_not_got_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let mut s = segments(dir.path(), 256 << 10);
        s.write(&vec![0; 200_000]);
        let readers = s.dir.join(readers_file("stdout"));
        let wanted = |offset, until| {
            let text = prism_runtime::readers_text([(offset, until)]);
            fs::write(&readers, text).unwrap();
        };
        let ever = BootMs(u64::MAX);
        wanted(10, ever);
        s.write(&vec![1; 100_000]);
        assert!(s.waits_for_reader() && s.starts[0] == 0);
        wanted(65_536, ever);
        assert!(s.save() && !s.waits_for_reader());
        assert_eq!((s.starts[0], s.offset), (65_536, 300_000));
        // One that has not been heard of for long.
        wanted(65_536, BootMs(1));
        s.write(&vec![1; 100_000]);
        assert!(!s.waits_for_reader() && s.starts[0] > 65_536);
    }

    #[test]
    fn only_the_newest_segments_stay() {
        let dir = tempfile::tempdir().unwrap();
        let mut s = segments(dir.path(), 256 << 10);
        for n in 0..100u8 {
            s.write(&vec![n; 10_000]);
        }
        let mut kept: Vec<_> = fs::read_dir(&s.dir)
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        kept.sort();
        assert_eq!(s.offset, 1_000_000);
        assert_eq!(kept.len(), 4, "{kept:?}");
        let total: u64 = kept
            .iter()
            .map(|n| fs::metadata(s.dir.join(n)).unwrap().len())
            .sum();
        assert!(total <= 256 << 10);
        let first: u64 = kept[0].strip_prefix("stdout.").unwrap().parse().unwrap();
        assert_eq!(first + total, 1_000_000);
    }

    #[test]
    fn nothing_is_made_for_no_output() {
        let dir = tempfile::tempdir().unwrap();
        let s = segments(dir.path(), 0);
        assert!(!s.dir.exists());
    }

    #[test]
    fn relaunches_leave_the_same_segments_as_one_run() {
        let files = |dir: &Path| -> std::collections::BTreeMap<_, _> {
            let entries = fs::read_dir(dir.join("logs")).unwrap().flatten();
            entries
                .map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap()))
                .collect()
        };
        let (once, often) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut single = segments(once.path(), 256 << 10);
        for n in 0..30u8 {
            // Every eighth launch ends exactly at a segment boundary.
            let bytes = vec![n; 24 << 10];
            single.write(&bytes);
            let mut relaunched = segments(often.path(), 256 << 10);
            relaunched.must_resume = true;
            relaunched.write(&bytes);
            assert_eq!(relaunched.starts, single.starts);
        }
        assert!(single.starts[0] > 0);
        assert!(files(once.path()) == files(often.path()));
    }
}
