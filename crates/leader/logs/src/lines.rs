//! Splits a stream into timestamped lines and filters them.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use bytes::Bytes;
use prism_protocol::Chunk;
use prism_protocol::logs::{LinePage, LogBlock, LogFilter, LogRange, StoredLine};
use prism_runtime::log_times;
use prism_types::{REPLAY_MARK, Reason, Rejection};
use regex::bytes::{Regex, RegexBuilder};

use crate::segments::{modified, segments};

/// Longer lines are returned in parts.
pub const LINE_MAX: usize = 64 << 10;
/// Longer lines are searched in sections of this size, to bound memory.
const SEARCH_BYTES: u64 = 16 << 20;
const BLOCK_BYTES: u64 = 256 << 10;
/// A page's charge for each line, in addition to its bytes.
const LINE_OVERHEAD: usize = 64;
const COPY_STAMPS_MAX: usize = 16_384;
/// How far a file's modification time may lag behind the clock.
const MTIME_SLACK_NS: u64 = 2_000_000_000;

/// A compiled [`LogFilter`]. The default matches all lines but those of replays.
#[derive(Debug, Default)]
pub struct LineMatcher {
    since: u64,
    until: Option<u64>,
    pattern: Option<Regex>,
}

impl LineMatcher {
    /// Fails if the pattern is invalid or too large.
    pub fn new(filter: &LogFilter) -> Result<Self, Rejection> {
        let compile = |text: &str| RegexBuilder::new(text).size_limit(4 << 20).build();
        let pattern = filter.grep.as_deref().map(compile).transpose();
        Ok(Self {
            since: filter.since.unwrap_or(0),
            until: filter.until,
            pattern: pattern.map_err(|e| {
                Rejection::new(Reason::Invalid, format!("invalid grep pattern: {e}"))
            })?,
        })
    }

    fn matches(&self, time: u64, line: &[u8]) -> bool {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        time >= self.since
            && self.until.is_none_or(|until| time < until)
            && self.pattern.as_ref().is_none_or(|it| it.is_match(line))
    }
}

fn time_at(block: &LogBlock, offset: u64) -> u64 {
    let after = block.stamps.partition_point(|stamp| stamp.0 <= offset);
    block
        .stamps
        .get(after.saturating_sub(1))
        .map_or(0, |stamp| stamp.1)
}

/// Reads one range of a log. All methods block.
pub struct RangeReader<'a> {
    /// The log's directory.
    pub dir: &'a Path,
    /// The range.
    pub range: &'a LogRange,
    /// Reads bytes by offset and length. It masks secrets, so that no search can match them.
    pub read: &'a dyn Fn(u64, usize) -> io::Result<Chunk>,
}

impl std::fmt::Debug for RangeReader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RangeReader").field(self.range).finish()
    }
}

impl RangeReader<'_> {
    /// Only a search finds the lines of an agent's replay, because most of them repeat earlier ones.
    fn selects(&self, matcher: &LineMatcher, time: u64, line: &[u8]) -> bool {
        let is_replayed = self.range.origin.replica.is_none() && line.starts_with(REPLAY_MARK);
        (!is_replayed || matcher.pattern.is_some()) && matcher.matches(time, line)
    }

    fn block(&self, start: u64, end: u64, max: u64) -> io::Result<LogBlock> {
        let all = segments(self.dir, self.range.stream)?;
        let Chunk {
            offset, mut data, ..
        } = (self.read)(start, end.saturating_sub(start).min(max) as usize)?;
        data.truncate(end.saturating_sub(offset).min(max) as usize);
        let (end, mut stamps) = (offset + data.len() as u64, Vec::new());
        let first = all.partition_point(|it| it.0 <= offset).saturating_sub(1);
        for (base, path) in all[first..].iter().take_while(|it| it.0 < end) {
            let found = prism_fs::if_found(log_times::read(path, offset, end))?;
            match found.filter(|found| !found.is_empty()) {
                Some(found) => stamps.extend(found),
                // Earlier versions recorded no times.
                None => stamps.push((*base, modified(path))),
            }
        }
        Ok(LogBlock {
            offset,
            data,
            stamps,
            exported: None,
        })
    }

    /// Returns the start of the range, small enough for one message.
    pub fn first_block(&self) -> io::Result<LogBlock> {
        let mut block = self.block(self.range.start, self.range.end, BLOCK_BYTES)?;
        if let Some(&(offset, _)) = block.stamps.get(COPY_STAMPS_MAX) {
            block
                .data
                .truncate(offset.saturating_sub(block.offset) as usize);
            block.stamps.truncate(COPY_STAMPS_MAX);
        }
        Ok(block)
    }

    /// Completes the line that begins with `head` at `start`. Returns `None` if it may still grow.
    fn whole_line(&self, start: u64, head: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut line = head.to_vec();
        while !line.ends_with(b"\n") && (line.len() as u64) < SEARCH_BYTES {
            let offset = start + line.len() as u64;
            let block = self.block(offset, self.range.end, BLOCK_BYTES)?;
            let rest = block.data.split_inclusive(|byte| *byte == b'\n').next();
            match rest.filter(|_| block.offset == offset) {
                Some(rest) => line.extend_from_slice(rest),
                None => return Ok((!self.range.is_open).then_some(line)),
            }
        }
        Ok(Some(line))
    }

    /// Returns about `max` bytes of the matching lines in the range's first block. If the page ends
    /// inside a line, the caller must read the rest of that line without a filter.
    pub fn page(&self, matcher: &LineMatcher, max: usize) -> io::Result<LinePage> {
        let block = self.block(self.range.start, self.range.end, BLOCK_BYTES)?;
        let length = block.data.len() as u64;
        let is_last = length < BLOCK_BYTES || block.offset + length >= self.range.end;
        let may_continue = self.range.is_open || !is_last;
        let (mut lines, mut next, mut size) = (Vec::new(), block.offset, 0);
        for line in block.data.split_inclusive(|byte| *byte == b'\n') {
            let is_cut = may_continue && !line.ends_with(b"\n");
            if size > max || is_cut && line.len() < LINE_MAX {
                break;
            }
            let (time, mut whole) = (time_at(&block, next), Cow::Borrowed(line));
            if is_cut && (matcher.pattern.is_some() || !self.selects(matcher, time, line)) {
                let Some(completed) = self.whole_line(next, line)? else {
                    break;
                };
                whole = Cow::Owned(completed);
            }
            if !self.selects(matcher, time, &whole) {
                next += whole.len() as u64;
                continue;
            }
            for part in line.chunks(LINE_MAX) {
                if size > max || is_cut && part.len() < LINE_MAX {
                    break;
                }
                size += part.len() + LINE_OVERHEAD;
                // A slice would keep the whole block in memory.
                lines.push(StoredLine {
                    offset: next,
                    time,
                    data: Bytes::copy_from_slice(part),
                });
                next += part.len() as u64;
            }
        }
        Ok(LinePage {
            lines,
            next,
            dropped: block.offset - self.range.start,
        })
    }

    /// Returns the offset from which to read and, with `tail`, the number of lines found.
    pub fn seek(&self, matcher: &LineMatcher, tail: Option<u64>) -> io::Result<(u64, u64)> {
        let all = segments(self.dir, self.range.stream)?;
        let cutoff = matcher.since.saturating_sub(MTIME_SLACK_NS);
        let Some(recent) = all.iter().position(|it| modified(&it.1) >= cutoff) else {
            return Ok((self.range.end, 0));
        };
        // A line can start in the previous segment.
        let start = all[recent]
            .0
            .saturating_sub(LINE_MAX as u64)
            .max(self.range.start);
        tail.map_or(Ok((start, 0)), |wanted| {
            self.seek_back(matcher, start, wanted)
        })
    }

    /// Returns a block that ends at `end` and includes the start of its last line.
    fn block_before(&self, floor: u64, end: u64) -> io::Result<LogBlock> {
        let mut size = BLOCK_BYTES;
        loop {
            let start = end.saturating_sub(size).max(floor);
            let block = self.block(start, end, size)?;
            let has_start = block
                .data
                .split_last()
                .is_some_and(|(_, rest)| rest.contains(&b'\n'));
            if has_start || start == floor || size >= SEARCH_BYTES {
                return Ok(block);
            }
            size *= 4;
        }
    }

    fn seek_back(&self, matcher: &LineMatcher, floor: u64, wanted: u64) -> io::Result<(u64, u64)> {
        let (mut start, mut end, mut count) = (self.range.end, self.range.end, 0);
        while end > floor {
            let block = self.block_before(floor, end)?;
            if block.data.is_empty() {
                break;
            }
            let (block_end, mut offset) = (end, block.offset + block.data.len() as u64);
            for line in block.data.split_inclusive(|byte| *byte == b'\n').rev() {
                offset -= line.len() as u64;
                // The block's first line may be cut, so read it again with the next block.
                if offset == block.offset && offset > floor && end < block_end {
                    break;
                }
                let ends_line = line.ends_with(b"\n") || end == self.range.end;
                if ends_line && count == wanted {
                    return Ok((start, count));
                }
                if self.selects(matcher, time_at(&block, offset), line) {
                    (start, count) = (offset, count + u64::from(ends_line));
                }
                end = offset;
            }
        }
        Ok((start, count))
    }
}
