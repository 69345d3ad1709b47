//! Reads a consistent version of a file. The open descriptor guards against replacement, and a
//! final check detects in-place writes.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use flate2::{Crc, CrcReader};

/// So much is read in one call.
const AT_ONCE: u64 = 8 << 10;
/// The kernel writes changed pages out after 30 s, unless it is set otherwise or the disk is busy.
const WRITTEN_OUT: Duration = Duration::from_secs(120);

/// Reads exactly as many bytes as the file had when it was opened, zeroes for those that it has lost since.
pub(crate) struct FixedSizeReader {
    file: File,
    pub(crate) meta: Metadata,
    from: u64,
    left: u64,
    sum: Crc,
    shrunk: bool,
}

impl FixedSizeReader {
    pub(crate) fn open(path: &Path, from: u64) -> io::Result<Self> {
        let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
        let mut file = File::options().read(true).custom_flags(flags).open(path)?;
        let meta = file.metadata()?;
        if !meta.is_file() || rustix::fs::fstatfs(&file)?.f_type == rustix::fs::PROC_SUPER_MAGIC {
            return Err(io::Error::other("it is not a regular file, or is in /proc"));
        }
        file.seek(SeekFrom::Start(from))?;
        Ok(Self {
            left: meta.len().saturating_sub(from),
            file,
            meta,
            from,
            sum: Crc::new(),
            shrunk: false,
        })
    }

    /// Whether writes through `mmap` may have gone unnoticed: they move its time only once each time that the kernel has written it out.
    fn may_be_mapped(&self) -> bool {
        let age = self.meta.modified().ok().and_then(|at| at.elapsed().ok());
        self.meta.len() > AT_ONCE && age.is_none_or(|age| age < WRITTEN_OUT)
    }

    /// Fails unless what was read is still how the file begins: a log may have grown.
    pub(crate) fn check(mut self) -> io::Result<()> {
        let changed = |m: &Metadata| (m.mtime(), m.mtime_nsec(), m.len());
        let is_alike = changed(&self.file.metadata()?) == changed(&self.meta);
        if !self.shrunk && is_alike && !self.may_be_mapped() {
            return Ok(());
        }
        self.file.seek(SeekFrom::Start(self.from))?;
        let rest = self.file.take(self.meta.len().saturating_sub(self.from));
        let mut again = CrcReader::new(BufReader::with_capacity(256 << 10, rest));
        io::copy(&mut again, &mut io::sink())?;
        match !self.shrunk && again.crc().sum() == self.sum.sum() {
            true => Ok(()),
            false => Err(io::Error::other("the file changed while it was being read")),
        }
    }
}

impl Read for FixedSizeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most = buffer
            .len()
            .min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..most];
        let mut read = self.file.read(buffer)?;
        if read == 0 && most > 0 {
            self.shrunk = true;
            buffer.fill(0);
            read = most;
        }
        self.sum.update(&buffer[..read]);
        self.left -= read as u64;
        Ok(read)
    }
}
