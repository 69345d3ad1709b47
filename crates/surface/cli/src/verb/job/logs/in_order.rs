//! Buffers the output of concurrently followed tasks so that it prints in order.

use std::cell::Cell;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};

use crate::exit::Failure;
use crate::output::{CliOutput, spool};

/// Whose output may be printed as it comes.
pub(super) type PrintTurn = Cell<Option<u32>>;

/// What a task printed before its turn.
#[derive(Default)]
pub(super) struct BufferedOutput {
    first: Vec<u8>,
    rest: Option<File>,
    bytes: u64,
    /// Each with the bytes that come before it.
    notes: Vec<(u64, String)>,
}

/// So much of it needs no file.
const IN_MEMORY: usize = 1 << 20;

impl BufferedOutput {
    /// Takes what is to be said at this place.
    pub(super) fn note(&mut self, notes: impl Iterator<Item = String>) {
        self.notes.extend(notes.map(|note| (self.bytes, note)));
    }

    /// Takes a piece; an empty one begins another attempt.
    pub(super) fn write(
        &mut self,
        piece: &[u8],
        has_turn: bool,
        out: &CliOutput,
    ) -> Result<(), Failure> {
        if piece.is_empty() {
            let before = std::mem::take(self);
            self.note(before.notes.into_iter().map(|(_, note)| note));
            return Ok(());
        }
        if has_turn {
            self.print(out)?;
            return out.print_remote(piece);
        }
        self.bytes += piece.len() as u64;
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

    pub(super) fn print(&mut self, out: &CliOutput) -> Result<(), Failure> {
        let Self {
            first, rest, notes, ..
        } = std::mem::take(self);
        let mut all: Box<dyn BufRead> = Box::new(first.as_slice());
        if let Some(mut file) = rest {
            file.rewind()?;
            all = Box::new(all.chain(BufReader::with_capacity(256 << 10, file)));
        }
        let mut at = 0;
        for (place, note) in notes {
            print(all.by_ref().take(place - at), out)?;
            out.note(&note);
            at = place;
        }
        print(all, out)
    }
}

fn print(mut part: impl BufRead, out: &CliOutput) -> Result<(), Failure> {
    while let piece @ [_, ..] = part.fill_buf()? {
        out.print_remote(piece)?;
        let length = piece.len();
        part.consume(length);
    }
    Ok(())
}
