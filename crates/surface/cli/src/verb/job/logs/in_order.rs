//! Tasks that are followed side by side and printed one after the other.

use std::cell::Cell;
use std::fs::File;
use std::io::{BufRead, BufReader, Seek};

use crate::exit::Failure;
use crate::output::{Out, spool};

/// Whose output may be printed as it comes.
pub(super) type Turn = Cell<Option<u32>>;

/// What a task printed before its turn.
#[derive(Default)]
pub(super) struct Held {
    first: Vec<u8>,
    rest: Option<File>,
}

/// So much of it needs no file.
const IN_MEMORY: usize = 1 << 20;

impl Held {
    /// Takes a piece; an empty one begins another attempt.
    pub(super) fn write(&mut self, piece: &[u8], has_turn: bool, out: &Out) -> Result<(), Failure> {
        if piece.is_empty() {
            *self = Self::default();
            return Ok(());
        }
        if has_turn {
            self.print(out)?;
            return out.foreign(piece);
        }
        if self.first.len() < IN_MEMORY {
            self.first.extend_from_slice(piece);
            return Ok(());
        }
        let file = match &mut self.rest {
            Some(file) => file,
            none => none.insert(spool::unnamed_file()?),
        };
        Ok(spool::write(file, piece)?)
    }

    pub(super) fn print(&mut self, out: &Out) -> Result<(), Failure> {
        out.foreign(&std::mem::take(&mut self.first))?;
        let Some(mut file) = self.rest.take() else {
            return Ok(());
        };
        file.rewind()?;
        let mut file = BufReader::with_capacity(256 << 10, file);
        while let piece @ [_, ..] = file.fill_buf()? {
            out.foreign(piece)?;
            let length = piece.len();
            file.consume(length);
        }
        Ok(())
    }
}
