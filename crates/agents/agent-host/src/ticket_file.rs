//! Keeps the step that started on a ticket, so that the next daemon can record its begin.
//!
//! The file is not synced, because a crash of the machine also ends the run.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use prism_protocol::TicketedStep;
use prism_types::named;

/// A signal cannot interrupt a write within one page.
const RECORD_BYTES_MAX: usize = 4_096;

/// Holds a length of two bytes, and the latest ticket's number and step.
pub(crate) struct TicketFile {
    path: PathBuf,
    file: Option<File>,
}

impl TicketFile {
    pub fn new(path: PathBuf) -> Self {
        Self { path, file: None }
    }

    /// Must succeed before the step starts.
    pub fn write(&mut self, number: u64, step: &TicketedStep) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(512);
        bytes.extend([0, 0]);
        let mut bytes = named::append(&(number, step), bytes).map_err(io::Error::other)?;
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let length = bytes.len() as u16 - 2;
        bytes[..2].copy_from_slice(&length.to_le_bytes());
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(File::create(&self.path)?),
        };
        file.write_all_at(&bytes, 0)
    }

    /// Returns the step that started on this ticket, if one did.
    pub fn read(&self, number: u64) -> Option<TicketedStep> {
        let bytes = fs::read(&self.path).ok()?;
        let (length, rest) = bytes.split_first_chunk()?;
        let record = rest.get(..usize::from(u16::from_le_bytes(*length)))?;
        let (found, step): (u64, TicketedStep) = named::decode(record).ok()?;
        (found == number).then_some(step)
    }
}
