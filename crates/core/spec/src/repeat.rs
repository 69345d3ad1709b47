//! `repeat`: runs each point with several seeds and ranks it by the mean.

use crate::SweepWork;
use crate::values::Values;

/// The parameter that it adds to each point; it counts from 0.
pub const SEED: &str = "seed";

impl SweepWork {
    /// How many beams each point has with each runner.
    pub fn seeds(&self) -> u32 {
        self.repeat.0.max(1)
    }

    /// The seed of a beam, if the sweep repeats.
    pub fn seed(&self, index: u32) -> Option<u32> {
        self.beam_number(index)?.checked_rem(*self.repeat)
    }

    /// The beams that differ from this one in their seed only, itself among them.
    pub fn repetitions(&self, index: u32) -> std::ops::Range<u32> {
        let first = index - self.seed(index).unwrap_or(0);
        first..first + self.seeds()
    }

    /// The point of a beam with its seed, unless the search learns.
    pub(crate) fn seeded_point(&self, index: u32) -> Option<Values> {
        let mut point = self.values(self.beam(index)?.0)?;
        point.extend(
            self.seed(index)
                .map(|seed| (SEED.to_owned(), seed.to_string())),
        );
        Some(point)
    }
}

/// The mean of some numbers, and their sample standard deviation; that of one is 0.
pub fn mean_and_spread(values: &[f64]) -> (f64, f64) {
    let (mut count, mut mean, mut squares) = (0.0_f64, 0.0, 0.0);
    // Welford's: equal values give that value, and no spread.
    for value in values {
        count += 1.0;
        let off = value - mean;
        mean += off / count;
        squares += off * (value - mean);
    }
    (mean, (squares / (count - 1.0).max(1.0)).sqrt())
}
