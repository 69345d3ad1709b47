//! Drains and discards background output after a command exits, so that writers neither block nor
//! get `SIGPIPE`.

use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::event::epoll::{self, EventFlags};

use super::output::ReadOutcome;
use super::state::Supervisor;
use super::token::Token;

/// After each reading one is left alone for so long: that bounds what a writer without end costs here.
const REST: Duration = Duration::from_millis(20);

/// These streams.
#[derive(Debug, Default)]
pub struct BackgroundOutput {
    sources: Vec<Option<File>>,
    /// Those that rest, and until when.
    resting: Vec<(usize, Instant)>,
}

impl BackgroundOutput {
    /// When the first of them is read again.
    pub fn due(&self) -> Option<Instant> {
        self.resting.first().map(|(_, until)| *until)
    }

    fn add(&mut self, epoll: BorrowedFd<'_>, source: File) {
        let free = self.sources.iter().position(Option::is_none);
        let n = free.unwrap_or_else(|| {
            self.sources.push(None);
            self.sources.len() - 1
        });
        super::token::watch(epoll, source.as_fd(), Token::Unheard(n), EventFlags::IN);
        self.sources[n] = Some(source);
    }
}

impl Supervisor {
    /// Takes over a stream whose run is over. `flow` is what its last reading came to.
    pub(super) fn hear_no_more(&mut self, source: File, flow: ReadOutcome) {
        if flow != ReadOutcome::Over {
            self.unheard.add(self.epoll.as_fd(), source);
        }
    }

    /// Throws away what has come.
    pub(super) fn throw_away(&mut self, n: usize) {
        let Some(source) = self.unheard.sources.get_mut(n).and_then(Option::as_mut) else {
            return;
        };
        let over = match source.read(&mut self.buffer) {
            Ok(count) => count == 0,
            Err(e) => !matches!(
                e.kind(),
                std::io::ErrorKind::WouldBlock | std::io::ErrorKind::Interrupted
            ),
        };
        if over {
            super::token::unwatch(self.epoll.as_fd(), source.as_fd());
            self.unheard.sources[n] = None;
        } else {
            listen(self.epoll.as_fd(), source, n, EventFlags::empty());
            self.unheard.resting.push((n, Instant::now() + REST));
        }
    }

    /// Reads again what has rested.
    pub(super) fn end_unheard_rests(&mut self, now: Instant) {
        while self.unheard.due().is_some_and(|due| due <= now) {
            let (n, _) = self.unheard.resting.remove(0);
            if let Some(source) = &self.unheard.sources[n] {
                listen(self.epoll.as_fd(), source, n, EventFlags::IN);
            }
        }
    }
}

fn listen(epoll: BorrowedFd<'_>, source: &File, n: usize, on: EventFlags) {
    let data = epoll::EventData::new_u64(Token::Unheard(n).pack());
    // A failure would be of memory, which a change takes none of.
    let _ = epoll::modify(epoll, source.as_fd(), data, on);
}
