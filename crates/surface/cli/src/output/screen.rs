//! Filters task output for a terminal: colours and progress bars pass through, and other control sequences
//! are escaped.

use super::text::escape_lines;

/// What a sequence may do: colours, erasing in its line, and going to a column or a line above.
const HARMLESS: &str = "mKGAD";
/// A longer sequence is none.
const SEQUENCE_MAX: usize = 24;

/// Text on its way, which comes in pieces of any size.
#[derive(Debug, Default)]
pub struct TerminalFilter {
    held: Vec<u8>,
}

impl TerminalFilter {
    /// Takes a piece, and gives what can be shown by now.
    pub fn feed(&mut self, piece: &[u8]) -> String {
        self.held.extend_from_slice(piece);
        let rest = self.held.split_off(whole(&self.held));
        let shown = std::mem::replace(&mut self.held, rest);
        shown_of(&String::from_utf8_lossy(&shown))
    }

    /// The rest, at the end.
    pub fn finish(&mut self) -> String {
        let rest = std::mem::take(&mut self.held);
        shown_of(&String::from_utf8_lossy(&rest))
    }
}

/// How much of it ends neither within a character nor within a sequence.
fn whole(bytes: &[u8]) -> usize {
    let characters = match std::str::from_utf8(bytes) {
        Err(e) if e.error_len().is_none() => e.valid_up_to(),
        _ => bytes.len(),
    };
    let from = characters.saturating_sub(SEQUENCE_MAX);
    let escape = bytes[from..characters].iter().rposition(|b| *b == 0x1b);
    let begun = escape.map(|at| from + at).filter(|at| {
        let rest = &bytes[at + 1..characters];
        !rest.iter().any(u8::is_ascii_alphabetic)
    });
    begun.unwrap_or(characters)
}

fn shown_of(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['\r', '\x1b']) {
        out.push_str(&escape_lines(&rest[..at]));
        rest = &rest[at..];
        let length = match rest.starts_with('\r') {
            true => 1,
            false => sequence(rest),
        };
        match length {
            0 => out.push_str(&escape_lines(&rest[..1])),
            length => out.push_str(&rest[..length]),
        }
        rest = &rest[length.max(1)..];
    }
    out.push_str(&escape_lines(rest));
    out
}

/// How long the harmless sequence is with which a text begins; 0 if there is none.
fn sequence(text: &str) -> usize {
    let Some(inner) = text.strip_prefix("\x1b[") else {
        return 0;
    };
    let digits = inner.find(|c: char| !(c.is_ascii_digit() || c == ';'));
    let end = digits.filter(|at| inner[*at..].starts_with(|c| HARMLESS.contains(c)));
    end.map_or(0, |at| at + 3)
}

#[cfg(test)]
mod tests {
    use super::TerminalFilter;

    #[test]
    fn a_bar_moves_in_colours_and_nothing_else_does() {
        let said = "\r 20%|##é|\r\x1b[K\x1b[1;32mOK\x1b[0m\x1b]0;title\x07\x1b[2J\n";
        let wanted = "\r 20%|##é|\r\x1b[K\x1b[1;32mOK\x1b[0m\\x1b]0;title\\x07\\x1b[2J\n";
        for size in 1..said.len() {
            let mut screen = TerminalFilter::default();
            let pieces = said.as_bytes().chunks(size);
            let mut shown: String = pieces.map(|piece| screen.feed(piece)).collect();
            shown.push_str(&screen.finish());
            assert_eq!(shown, wanted, "{size}");
        }
    }
}
