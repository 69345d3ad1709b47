//! The mark on the lines that an agent prints during a replay, and a filter that omits them.

/// Starts a log line that an earlier process has probably printed too. The agent SDKs write it.
pub const REPLAY_MARK: &[u8] = b"[prism replay] ";

/// Removes the marked lines from a stream that arrives in chunks of any size.
#[derive(Debug, Default)]
pub struct ReplayLineFilter(LinePosition);

#[derive(Debug)]
enum LinePosition {
    /// The line so far is this many bytes of the mark.
    Undecided(usize),
    Marked,
    Unmarked,
}

impl Default for LinePosition {
    fn default() -> Self {
        Self::Undecided(0)
    }
}

impl ReplayLineFilter {
    /// Returns the unmarked bytes. The start of a line waits while it could still become the mark.
    pub fn feed(&mut self, chunk: &[u8]) -> Vec<u8> {
        let mut shown = Vec::with_capacity(chunk.len());
        for mut part in chunk.split_inclusive(|byte| *byte == b'\n') {
            let ends_line = part.ends_with(b"\n");
            if let LinePosition::Undecided(seen) = self.0 {
                let (head, rest) = REPLAY_MARK.split_at(seen);
                if part.starts_with(rest) {
                    self.0 = LinePosition::Marked;
                } else if rest.starts_with(part) {
                    self.0 = LinePosition::Undecided(seen + part.len());
                    part = &[];
                } else {
                    self.0 = LinePosition::Unmarked;
                    shown.extend_from_slice(head);
                }
            }
            if !matches!(self.0, LinePosition::Marked) {
                shown.extend_from_slice(part);
            }
            if ends_line {
                self.0 = LinePosition::default();
            }
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::ReplayLineFilter;

    #[test]
    fn marked_lines_are_removed_wherever_the_chunks_end() {
        let log =
            b"one\n[prism replay] one\n[prism] two [prism replay] \n\n[prism replay] \n[p\nend";
        for size in 1..log.len() {
            let mut filter = ReplayLineFilter::default();
            let shown: Vec<u8> = log.chunks(size).flat_map(|it| filter.feed(it)).collect();
            assert_eq!(shown, b"one\n[prism] two [prism replay] \n\n[p\nend");
        }
    }
}
