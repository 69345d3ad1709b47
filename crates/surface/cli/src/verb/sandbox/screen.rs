//! Handles terminal output that lags behind the sandbox. Ctrl-C discards the backlog. Terminal queries are
//! stripped from output replayed by `attach`, because the replies would arrive as input.

use std::time::{Duration, Instant};

/// When nothing comes for so long, all that waited has come.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// A program may never pause.
const HOLD_MAX: Duration = Duration::from_secs(2);
/// So much without a pause is a flood.
const FLOOD: usize = 256 << 10;
/// The end of what is skipped is shown: the prompt is there.
const TAIL: usize = 4 << 10;

const ESC: u8 = 0x1b;
const BELL: u8 = 0x07;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LagCause {
    Replay,
    Flood,
}

/// Decides what of a command's output is shown.
#[derive(Debug, Default)]
pub(super) struct OutputLimiter {
    /// Why output is held back, and since when.
    late: Option<(LagCause, Instant)>,
    held: Vec<u8>,
    skipped: usize,
    /// Bytes since the last pause.
    burst: usize,
}

impl OutputLimiter {
    /// For a command that has printed before.
    pub(super) fn replaying() -> Self {
        Self {
            late: Some((LagCause::Replay, Instant::now())),
            ..Self::default()
        }
    }

    /// Whether it matters when the output pauses.
    pub(super) fn awaits_pause(&self) -> bool {
        self.burst > 0
    }

    /// Ctrl-C was typed.
    pub(super) fn interrupt(&mut self) {
        if self.burst > FLOOD && self.late.is_none() {
            self.late = Some((LagCause::Flood, Instant::now()));
        }
    }

    /// What to show now that this has come.
    pub(super) fn take(&mut self, data: &[u8]) -> Vec<u8> {
        self.burst += data.len();
        // A command that had printed nothing has no replay.
        self.late.take_if(|(late, since)| {
            *late == LagCause::Replay && self.held.is_empty() && since.elapsed() > HOLD_MAX
        });
        let Some((late, since)) = self.late else {
            return data.to_vec();
        };
        self.held.extend_from_slice(data);
        if late == LagCause::Flood && self.held.len() > 2 * TAIL {
            self.skipped += self.held.drain(..self.held.len() - TAIL).len();
        }
        match since.elapsed() < HOLD_MAX {
            true => Vec::new(),
            false => self.release(),
        }
    }

    /// What to show now that the output pauses or is over.
    pub(super) fn pause(&mut self) -> Vec<u8> {
        self.burst = 0;
        self.release()
    }

    fn release(&mut self) -> Vec<u8> {
        let held = std::mem::take(&mut self.held);
        match (self.late.take(), std::mem::take(&mut self.skipped)) {
            (Some((LagCause::Replay, _)), _) => without_queries(&held),
            (_, 0) => held,
            (_, skipped) => {
                let line = held.iter().position(|b| *b == b'\n').map_or(0, |at| at + 1);
                let note = format!("\r\n[{} bytes skipped after Ctrl-C]\r\n", skipped + line);
                [note.as_bytes(), &held[line..]].concat()
            }
        }
    }
}

fn without_queries(mut rest: &[u8]) -> Vec<u8> {
    let mut kept = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|b| *b == ESC) {
        kept.extend_from_slice(&rest[..at]);
        let length = query(&rest[at..]);
        kept.extend(length.is_none().then_some(ESC));
        rest = &rest[at + length.unwrap_or(1)..];
    }
    kept.extend_from_slice(rest);
    kept
}

/// The length of the sequence that this begins with, if a terminal answers it.
fn query(text: &[u8]) -> Option<usize> {
    let body = text.get(2..text.len().min(256))?;
    let is_query = match text[1] {
        b'[' => {
            let end = body.iter().position(|b| (0x40..=0x7e).contains(b))?;
            let asks = matches!(
                body[..=end],
                [.., b'n' | b'c']
                    | [.., b'$', b'p']
                    | [b'>', .., b'q']
                    | [b'?', b'u']
                    | [b'1', b'4' | b'6' | b'8' | b'9', b't']
            );
            return asks.then_some(end + 3);
        }
        b']' => |body: &[u8]| body.ends_with(b"?"),
        b'P' => |body: &[u8]| body.starts_with(b"+q") || body.starts_with(b"$q"),
        _ => return None,
    };
    let end = body.iter().position(|b| [BELL, ESC].contains(b))?;
    let length = end + if body[end] == BELL { 3 } else { 4 };
    (is_query(&body[..end]) && length <= text.len()).then_some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_asks_the_terminal_nothing_and_what_follows_may() {
        let mut screen = OutputLimiter::replaying();
        let mut shown = screen.take(b"a\x1b[6n\x1b[1mb\x1b[>c\x1b]11;?\x07\x1bP+q54\x1b\\c\x1b");
        shown.extend(screen.take(b"[?12$p\x1b]0;title\x07"));
        shown.extend(screen.pause());
        assert_eq!(shown, b"a\x1b[1mbc\x1b]0;title\x07");
        assert_eq!(screen.take(b"\x1b[6n"), b"\x1b[6n");
    }

    #[test]
    fn ctrl_c_skips_a_flood_and_nothing_else() {
        let mut screen = OutputLimiter::default();
        screen.take(b"$ ");
        screen.interrupt();
        assert_eq!(screen.take(b"^C"), b"^C");
        let flood = b"y\n".repeat(FLOOD);
        assert_eq!(screen.take(&flood), flood);
        screen.interrupt();
        let shown = [screen.take(&flood), screen.take(b"$ "), screen.pause()].concat();
        let shown = String::from_utf8(shown).unwrap();
        assert!(shown.len() < 3 * TAIL && shown.ends_with("y\n$ "));
        assert!(shown.contains("bytes skipped after Ctrl-C"));
    }
}
