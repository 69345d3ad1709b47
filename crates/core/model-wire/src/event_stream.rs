//! Splits server-sent events into their data, without holding a line.

use memchr::memchr2;

/// The fields of the format. A comment has an empty name.
const FIELDS: [&[u8]; 5] = [b"", b"data", b"event", b"id", b"retry"];
const NAME_BYTES_MAX: usize = 5;

/// The meaning of some bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Piece<'a> {
    /// A part of an event's data.
    Data(&'a [u8]),
    /// The empty line after an event.
    End,
    /// The line feed that follows the carriage return of an [`Self::End`].
    AfterEnd,
    /// A line that an event stream would not have.
    Foreign,
    /// Names, line ends and other fields.
    Syntax,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Line {
    #[default]
    Name,
    Data,
    Skipped,
}

#[derive(Debug, Default)]
pub(crate) struct EventSplitter {
    line: Line,
    name: Vec<u8>,
    /// Set after a carriage return, to what a following line feed is.
    line_feed: Option<Piece<'static>>,
}

impl EventSplitter {
    /// Returns the length and meaning of the first piece of `bytes`, which must not be empty.
    pub(crate) fn next<'a>(&mut self, bytes: &'a [u8]) -> (usize, Piece<'a>) {
        let first = bytes[0];
        if let (Some(piece), b'\n') = (self.line_feed.take(), first) {
            return (1, piece);
        }
        if matches!(first, b'\r' | b'\n') {
            let (piece, line_feed) = match self.line == Line::Name && self.name.is_empty() {
                true => (Piece::End, Piece::AfterEnd),
                false => (Piece::Syntax, Piece::Syntax),
            };
            self.line_feed = (first == b'\r').then_some(line_feed);
            self.line = Line::Name;
            self.name.clear();
            return (1, piece);
        }
        if self.line == Line::Name {
            return (1, self.in_name(first));
        }
        let len = memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len());
        match self.line {
            Line::Data => (len, Piece::Data(&bytes[..len])),
            _ => (len, Piece::Syntax),
        }
    }

    fn in_name(&mut self, byte: u8) -> Piece<'static> {
        if byte != b':' && self.name.len() < NAME_BYTES_MAX {
            self.name.push(byte);
            return Piece::Syntax;
        }
        let is_field = byte == b':' && FIELDS.contains(&&self.name[..]);
        self.line = match is_field && self.name == b"data" {
            true => Line::Data,
            false => Line::Skipped,
        };
        if is_field {
            Piece::Syntax
        } else {
            Piece::Foreign
        }
    }
}
