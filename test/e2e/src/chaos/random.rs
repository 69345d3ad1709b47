//! Reproducible random choices. The seed is printed when a test fails.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Environment variable that sets the seed, to reproduce a failed run.
const SEED_VAR: &str = "PRISM_SEED";

/// A seeded random number generator that prints its seed when dropped during a panic.
#[derive(Debug)]
pub struct Random {
    name: String,
    seed: u64,
    state: u64,
}

impl Random {
    /// Seeds the generator from `PRISM_SEED`, or else from the clock. `name` labels the printed seed.
    ///
    /// # Panics
    /// If `PRISM_SEED` is not a number.
    pub fn new(name: &str) -> Self {
        let env_seed = std::env::var(SEED_VAR).ok();
        let env_seed = env_seed.map(|s| s.parse().expect("PRISM_SEED is a number"));
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let fresh = now.map_or(1, |d| u64::try_from(d.as_nanos()).unwrap_or(1));
        Self::with_seed(name, env_seed.unwrap_or(fresh))
    }

    /// Creates a generator with a fixed seed.
    pub fn with_seed(name: &str, seed: u64) -> Self {
        Self {
            name: name.to_owned(),
            seed,
            state: seed,
        }
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The next number (SplitMix64).
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..end`. `end` must not be 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end
    }

    /// Returns a duration shorter than `ms` milliseconds.
    pub fn duration_below(&mut self, ms: u64) -> Duration {
        Duration::from_micros(self.below(ms * 1000))
    }

    /// Picks a random element.
    ///
    /// # Panics
    /// If the slice is empty.
    pub fn choose<'t, T>(&mut self, items: &'t [T]) -> &'t T {
        let n = usize::try_from(self.below(items.len() as u64)).expect("a list's length fits");
        &items[n]
    }
}

impl Drop for Random {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}: again with {SEED_VAR}={}", self.name, self.seed);
        }
    }
}
