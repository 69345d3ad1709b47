//! Replay protection: the highest counter and a bitmap for each sender process, as in IPsec (RFC 4303,
//! appendix A2). Only authenticated datagrams are recorded, so outsiders cannot grow the table.

use std::collections::BTreeMap;

use crate::protocol::refusal::DropReason;
use crate::protocol::seal::BootNonce;

/// How far a datagram may be behind the newest of its sender.
pub const WINDOW: u64 = 1024;

const WORDS: usize = WINDOW as usize / 64;

/// Of all senders, at most as many as it was made for.
#[derive(Debug)]
pub struct ReplayWindows {
    #[doc(hidden)]
    pub senders: BTreeMap<BootNonce, ReplayWindow>,
    most: usize,
    uses: u64,
}

#[derive(Debug)]
#[doc(hidden)]
pub struct ReplayWindow {
    highest: u64,
    seen: [u64; WORDS],
    /// When it was used last, in datagrams.
    used: u64,
}

impl ReplayWindows {
    /// For at most so many senders; beyond, the one that was silent for longest is forgotten. A datagram of a forgotten one is judged
    /// by the start of the node that it names.
    pub fn new(most: usize) -> Self {
        Self {
            senders: BTreeMap::new(),
            most: most.max(1),
            uses: 0,
        }
    }

    /// How many senders are remembered.
    pub fn len(&self) -> usize {
        self.senders.len()
    }

    /// Whether none is.
    pub fn is_empty(&self) -> bool {
        self.senders.is_empty()
    }

    /// Takes note of a datagram whose seal is good.
    ///
    /// # Errors
    /// When it was seen before, or is too old to tell.
    pub fn accept(&mut self, boot: BootNonce, counter: u64) -> Result<(), DropReason> {
        self.uses += 1;
        if !self.senders.contains_key(&boot) && self.senders.len() >= self.most {
            let oldest = self.senders.iter().min_by_key(|(_, w)| w.used);
            if let Some(boot) = oldest.map(|(b, _)| *b) {
                self.senders.remove(&boot);
            }
        }
        let window = self.senders.entry(boot).or_insert(ReplayWindow {
            highest: 0,
            seen: [0; WORDS],
            used: 0,
        });
        window.used = self.uses;
        window.accept(counter)
    }
}

impl ReplayWindow {
    fn accept(&mut self, counter: u64) -> Result<(), DropReason> {
        // Counters begin at 1.
        if counter == 0 || self.highest.saturating_sub(counter) >= WINDOW {
            return Err(DropReason::Replayed);
        }
        if counter > self.highest {
            let fresh = (counter - self.highest).min(WINDOW);
            for n in 0..fresh {
                self.set(counter - n, false);
            }
            self.highest = counter;
        } else if self.get(counter) {
            return Err(DropReason::Replayed);
        }
        self.set(counter, true);
        Ok(())
    }

    fn place(counter: u64) -> (usize, u64) {
        let at = counter % WINDOW;
        let word = usize::try_from(at / 64).expect("a word of the window");
        (word, 1 << (at % 64))
    }

    fn get(&self, counter: u64) -> bool {
        let (word, bit) = Self::place(counter);
        self.seen[word] & bit != 0
    }

    fn set(&mut self, counter: u64, to: bool) {
        let (word, bit) = Self::place(counter);
        if to {
            self.seen[word] |= bit;
        } else {
            self.seen[word] &= !bit;
        }
    }
}
