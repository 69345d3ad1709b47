//! Throttles high-volume output so that one task cannot starve the supervisor. Throttled writers
//! block on their pipes.

use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::event::epoll::{self, EventFlags};

use super::output::{ReadOutcome, Stream};
use super::state::Supervisor;
use super::token::Token;

/// Of each window, floods have this share.
const WINDOW: Duration = Duration::from_millis(5);
const SHARE: Duration = Duration::from_millis(1);

/// What a stream brings at once that is no flood.
const LITTLE: u64 = 32 << 10;

/// What floods have taken of the present window.
#[derive(Debug, Default)]
pub struct OutputThrottle {
    spent: Duration,
    until: Option<Instant>,
    /// Streams that are not read until it is over.
    resting: Vec<(usize, usize)>,
}

impl OutputThrottle {
    /// When those that rest are read again.
    pub fn due(&self) -> Option<Instant> {
        self.until.filter(|_| !self.resting.is_empty())
    }

    /// Notes that reading took so long, until now; whether the share is used up.
    fn spend(&mut self, took: Duration, now: Instant) -> bool {
        if self.until.is_none_or(|until| until <= now) && self.resting.is_empty() {
            self.until = Some(now + WINDOW);
            self.spent = Duration::ZERO;
        }
        self.spent += took;
        self.spent >= SHARE
    }
}

impl Supervisor {
    /// Reads a stream, and has it rest if it is a flood whose time is up.
    pub(super) fn read(&mut self, index: usize, n: usize) -> Option<ReadOutcome> {
        let since = Instant::now();
        let run = self.runs.get_mut(index).and_then(Option::as_mut)?;
        let stream = run.streams[n].as_mut()?;
        let before = stream.bytes();
        let flow = stream.pump(&mut self.buffer);
        if self.by_id.len() > super::started::PARK_ABOVE {
            stream.close_file();
        }
        let brought = stream.bytes() - before;
        let stuck = stream.is_stuck();
        if stuck {
            watch_for(self.epoll.as_fd(), stream, (index, n), EventFlags::empty());
        }
        if stream.holds() {
            self.unsaved.wait((index, n), stream.waits_for_reader());
        }
        if stuck {
            return Some(flow);
        }
        if brought > LITTLE && flow != ReadOutcome::Over {
            let now = Instant::now();
            if self.floods.spend(now - since, now) {
                watch_for(self.epoll.as_fd(), stream, (index, n), EventFlags::empty());
                self.floods.resting.push((index, n));
            }
        }
        Some(flow)
    }

    /// Reads again what has rested.
    pub(super) fn end_rests(&mut self, now: Instant) {
        if self.floods.due().is_none_or(|due| due > now) {
            return;
        }
        for of in std::mem::take(&mut self.floods.resting) {
            self.watch_again(of, EventFlags::IN);
        }
    }

    /// Watches a stream that has rested.
    pub(super) fn watch_again(&self, (index, n): (usize, usize), on: EventFlags) {
        // The run may be over, and another's stream be in its place: that one is watched already.
        let run = self.runs[index].as_ref().filter(|run| run.watched);
        if let Some(stream) = run.and_then(|run| run.streams[n].as_ref()) {
            watch_for(self.epoll.as_fd(), stream, (index, n), on);
        }
    }
}

fn watch_for(
    epoll: std::os::fd::BorrowedFd<'_>,
    stream: &Stream,
    (index, n): (usize, usize),
    on: EventFlags,
) {
    let data = epoll::EventData::new_u64(Token::Stream(index, n).pack());
    // A failure would be of memory, which a change takes none of.
    let _ = epoll::modify(epoll, stream.fd(), data, on);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floods_have_their_share_of_each_window() {
        let mut floods = OutputThrottle::default();
        let start = Instant::now();
        let ms = Duration::from_millis;
        assert!(!floods.spend(ms(1) / 2, start));
        assert!(floods.spend(ms(1) / 2, start + ms(1)));
        assert_eq!(floods.due(), None, "nobody rests yet");
        floods.resting.push((0, 0));
        assert_eq!(floods.due(), Some(start + WINDOW));
        // Another one, before it is over: its share is used up.
        assert!(floods.spend(ms(0), start + ms(4)));
        floods.resting.clear();
        assert!(!floods.spend(ms(1) / 2, start + WINDOW));
    }
}
