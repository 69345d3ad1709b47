//! The ordered event trace. Events are stored as numbers to keep recording cheap, and printed only on failure.

use std::collections::VecDeque;
use std::fmt::Write;

use crate::rng::fold;

/// One trace event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// The time, in simulated milliseconds.
    pub at: u64,
    /// The event's name.
    pub kind: &'static str,
    /// Arguments, whose meaning depends on `kind`.
    pub args: [u64; 3],
}

/// The most recent events, and a digest of all events.
#[derive(Clone, Debug)]
pub struct Trace {
    recent: VecDeque<TraceEvent>,
    capacity: usize,
    digest: u64,
    count: u64,
}

impl Trace {
    /// Creates a trace that retains the last `capacity` events.
    pub fn new(capacity: usize) -> Self {
        Self {
            recent: VecDeque::new(),
            capacity,
            digest: 0,
            count: 0,
        }
    }

    /// Records an event.
    pub fn record(&mut self, at: u64, kind: &'static str, args: [u64; 3]) {
        let mut bytes = [0u8; 32];
        for (slot, word) in bytes.chunks_mut(8).zip([at, args[0], args[1], args[2]]) {
            slot.copy_from_slice(&word.to_le_bytes());
        }
        self.digest = fold(fold(self.digest, kind.as_bytes()), &bytes);
        self.count += 1;
        if self.recent.len() == self.capacity {
            self.recent.pop_front();
        }
        self.recent.push_back(TraceEvent { at, kind, args });
    }

    /// The count and digest of all events. Runs with equal fingerprints behaved identically.
    pub fn fingerprint(&self) -> (u64, u64) {
        (self.count, self.digest)
    }

    /// Formats the retained events, one per line.
    pub fn text(&self) -> String {
        let mut out = String::new();
        for event in &self.recent {
            let [a, b, c] = event.args;
            // Writing to a string cannot fail.
            let _ = writeln!(
                out,
                "{:>9}.{:03}  {:<22} {a:>6} {b:>6} {c}",
                event.at / 1000,
                event.at % 1000,
                event.kind
            );
        }
        out
    }
}
