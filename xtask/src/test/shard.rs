//! Divides tests and checks among the runs of `--shard K/N`.

use anyhow::{Context, Result};

/// One of several disjoint shares that together cover everything selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    index: usize,
    count: usize,
}

impl Shard {
    /// The only shard of an undivided run.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    /// Parses `K/N`, where K counts from 1.
    pub fn parse(text: &str) -> Result<Self> {
        let shard = text.split_once('/').and_then(|(number, count)| {
            let index = number.parse::<usize>().ok()?.checked_sub(1)?;
            let count = count.parse::<usize>().ok()?;
            (index < count).then_some(Self { index, count })
        });
        shard.with_context(|| format!("--shard expects K/N with K from 1 to N, found {text:?}"))
    }

    /// Whether this shard has the item at a position of a list that is the same on every host.
    pub fn has_position(self, position: usize) -> bool {
        position % self.count == self.index
    }

    /// Whether this shard has a test. Only the name counts, so hosts that list different tests still agree.
    pub fn has_test(self, label: &str) -> bool {
        let mut hash = flate2::Crc::new();
        hash.update(label.as_bytes());
        self.has_position(hash.sum() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_test_is_in_one_shard_and_no_shard_is_empty() {
        let all: Vec<String> = (0..500).map(|n| format!("crate test_{n:03}")).collect();
        for count in 1..=8 {
            let mut seen = Vec::new();
            for number in 1..=count {
                let shard = Shard::parse(&format!("{number}/{count}")).unwrap();
                let before = seen.len();
                seen.extend(all.iter().filter(|label| shard.has_test(label)).cloned());
                assert!(seen.len() > before, "{shard:?}");
            }
            seen.sort();
            assert_eq!(seen, all);
        }
    }

    #[test]
    fn invalid_shards_are_refused() {
        for text in ["", "2", "0/2", "3/2", "1/0", "-1/2", "a/b", "1/2/3"] {
            assert!(Shard::parse(text).is_err(), "{text}");
        }
    }
}
