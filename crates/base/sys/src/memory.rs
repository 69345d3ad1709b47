//! Returns unused memory to the kernel: the C allocator's free pages and the executable's clean pages.

use std::io;
use std::ops::Range;

/// Allocations of at least this many bytes get their own mapping, which is unmapped on free. It is above the
/// 1 MiB of an upload's chunks, which would otherwise each cost 256 page faults in every process.
const MMAP_THRESHOLD: libc::c_int = 2 << 20;
/// Free bytes at the top of the heap above which the heap is trimmed. An upload has this much in flight.
const TRIM_THRESHOLD: libc::c_int = 4 << 20;

/// Configures glibc to return freed memory to the kernel promptly, but to keep the buffers of a
/// transfer. By default, one large allocation raises the mmap threshold, so later ones stay in the heap.
/// Call once, before starting threads.
/// Does nothing with other C libraries.
pub fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    {
        // Use one arena per CPU, so that memory freed by one thread is available to others.
        let cores = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        let arenas = libc::c_int::try_from(cores.max(2)).unwrap_or(libc::c_int::MAX);
        // SAFETY: mallopt takes integers and touches nothing of the caller's; it is thread-safe in glibc.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD);
            libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD);
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = (MMAP_THRESHOLD, TRIM_THRESHOLD);
}

/// Returns free pages to the kernel, including those in the middle of the heaps. Useful after
/// freeing many long-lived allocations.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim takes an integer and touches only free chunks. It is thread-safe in glibc.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Unmaps the resident pages of this executable's code and constants. The pages stay in the page
/// cache, and a minor fault maps each one again on its next use.
pub fn unmap_clean_executable_pages() -> io::Result<()> {
    let smaps = std::fs::read("/proc/self/smaps")?;
    let code_address = (trim_heap as *const ()).addr();
    for range in clean_executable_ranges(&String::from_utf8_lossy(&smaps), code_address) {
        let start = std::ptr::without_provenance_mut(range.start);
        // SAFETY: the range is a segment of this executable, so it is mapped until the process
        // exits. It is read-only and has no private pages, so a fault restores the same bytes.
        crate::check(unsafe { libc::madvise(start, range.len(), libc::MADV_DONTNEED) })?;
    }
    Ok(())
}

/// An entry of `/proc/PID/smaps`.
struct Mapping<'a> {
    range: Range<usize>,
    /// The device and inode. The inode of an anonymous mapping is 0.
    file: (&'a str, &'a str),
    /// Whether the mapping is read-only and every page equals the file's. Relocations and
    /// breakpoints create private pages, which must be kept.
    is_clean: bool,
}

impl<'a> Mapping<'a> {
    /// Parses the first line of an entry. Returns `None` for other lines.
    fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.split_ascii_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let address = |hex| usize::from_str_radix(hex, 16).ok();
        let (permissions, device, inode) = (words.next()?, words.nth(1)?, words.next()?);
        Some(Self {
            range: address(start)?..address(end)?,
            file: (device, inode),
            is_clean: matches!(permissions, "r--p" | "r-xp") && inode != "0",
        })
    }
}

/// Selects the clean segments of the file that is mapped at `code_address`. Segments are adjacent,
/// unlike a temporary mapping of the same file, whose addresses the heap could reuse at any time.
fn clean_executable_ranges(smaps: &str, code_address: usize) -> Vec<Range<usize>> {
    let mut mappings: Vec<Mapping<'_>> = Vec::new();
    for line in smaps.lines() {
        if let Some(mapping) = Mapping::parse(line) {
            mappings.push(mapping);
        } else if let Some(("Anonymous" | "Swap", size)) = line.split_once(':')
            && let Some(mapping) = mappings.last_mut()
        {
            mapping.is_clean &= size.trim() == "0 kB";
        }
    }
    mappings
        .chunk_by(|a, b| a.file == b.file && a.range.end == b.range.start)
        .filter(|segments| segments.iter().any(|m| m.range.contains(&code_address)))
        .flatten()
        .filter(|segment| segment.is_clean)
        .map(|segment| segment.range.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMAPS: &str = "\
1000-2000 r--p 00000000 fe:00 7 /usr/bin/prismd
Anonymous:             0 kB
Swap:                  0 kB
2000-3000 r-xp 00001000 fe:00 7 /usr/bin/prismd
Rss:                   4 kB
Anonymous:             0 kB
3000-4000 r--p 00002000 fe:00 7 /usr/bin/prismd
Anonymous:             4 kB
Swap:                  0 kB
4000-5000 r--p 00003000 fe:00 7 /usr/bin/prismd
Anonymous:             0 kB
Swap:                  4 kB
5000-6000 rw-p 00004000 fe:00 7 /usr/bin/prismd
Anonymous:             0 kB
6000-7000 r-xp 00000000 00:00 0
Anonymous:             0 kB
7000-8000 r-xp 00000000 fe:00 8 /usr/lib/libc.so.6
Anonymous:             0 kB
8000-9000 r--p 00000000 fe:00 7 /usr/bin/prismd
Anonymous:             0 kB
";

    #[test]
    fn only_unmodified_read_only_segments_are_selected() {
        let ranges = clean_executable_ranges(SMAPS, 0x2800);
        assert_eq!(ranges, [0x1000..0x2000, 0x2000..0x3000]);
    }

    #[test]
    fn code_in_anonymous_memory_is_kept() {
        assert!(clean_executable_ranges(SMAPS, 0x6800).is_empty());
    }

    #[test]
    fn relocated_constants_survive_unmapping() {
        static WORDS: [&str; 2] = ["one", "two"];
        unmap_clean_executable_pages().unwrap();
        assert_eq!(std::hint::black_box(&WORDS).concat(), "onetwo");
    }
}
