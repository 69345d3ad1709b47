//! Amounts of tokens and money.

use std::fmt;

use serde::{Deserialize, Serialize};

const NANOS: f64 = 1e9;

/// Billionths of a US dollar. A short call to a small model costs less than a millionth.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct NanoUsd(pub u64);

impl NanoUsd {
    /// The largest amount that users may state, in dollars.
    pub const DOLLARS_MAX: f64 = 1e9;

    /// `None` unless the amount is from 0 to [`Self::DOLLARS_MAX`].
    pub fn from_dollars(dollars: f64) -> Option<Self> {
        let is_valid = (0.0..=Self::DOLLARS_MAX).contains(&dollars);
        is_valid.then(|| Self((dollars * NANOS).round() as u64))
    }

    /// The amount in dollars.
    pub fn dollars(self) -> f64 {
        self.0 as f64 / NANOS
    }

    /// The saturating sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

/// Shows cents, or three significant digits of an amount below a dollar.
impl fmt::Display for NanoUsd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = self.0.checked_ilog10().map_or(0, |log| log + 1);
        let decimals = 12_u32.saturating_sub(digits).clamp(2, 9) as usize;
        let text = format!("${:.decimals$}", self.dollars());
        let with_cents = text.len() - decimals + 2;
        f.pad(&text[..text.trim_end_matches('0').len().max(with_cents)])
    }
}

/// The tokens of one call, counted in the same way for all providers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenCounts {
    /// All input, including what was read from or written to the provider's cache.
    pub input: u64,
    /// The input that was read from the cache.
    pub cache_read: u64,
    /// The input that was written to the cache.
    pub cache_write: u64,
    /// The part of `cache_write` that is kept for an hour, which costs more.
    pub cache_write_hour: u64,
    /// All output, including reasoning.
    pub output: u64,
    /// The output that was reasoning.
    pub reasoning: u64,
}

/// The sum of some calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelSpend {
    /// The calls that were sent to a server.
    pub calls: u64,
    /// Their input tokens.
    pub input_tokens: u64,
    /// Their output tokens.
    pub output_tokens: u64,
    /// The cost of those that have a price.
    pub cost: NanoUsd,
    /// The calls whose model has no price.
    pub unpriced: u64,
    /// The calls whose reply could not be parsed.
    pub unmetered: u64,
}

impl ModelSpend {
    /// Input and output tokens together.
    pub fn tokens(self) -> u64 {
        self.input_tokens.saturating_add(self.output_tokens)
    }

    /// The saturating sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// The growth since an earlier total.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    /// The later of two totals of the same calls.
    #[must_use]
    pub fn latest(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    fn combine(self, other: Self, f: fn(u64, u64) -> u64) -> Self {
        Self {
            calls: f(self.calls, other.calls),
            input_tokens: f(self.input_tokens, other.input_tokens),
            output_tokens: f(self.output_tokens, other.output_tokens),
            cost: NanoUsd(f(self.cost.0, other.cost.0)),
            unpriced: f(self.unpriced, other.unpriced),
            unmetered: f(self.unmetered, other.unmetered),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_cost_is_never_shown_as_zero() {
        for (nanos, text) in [
            (0, "$0.00"),
            (20, "$0.00000002"),
            (1_234_567, "$0.00123"),
            (500_000_000, "$0.50"),
            (1_234_567_000_000, "$1234.57"),
        ] {
            assert_eq!(NanoUsd(nanos).to_string(), text);
        }
    }

    #[test]
    fn only_finite_amounts_of_dollars_are_accepted() {
        assert_eq!(NanoUsd::from_dollars(0.07), Some(NanoUsd(70_000_000)));
        for bad in [-1.0, f64::NAN, f64::INFINITY, 2e9] {
            assert_eq!(NanoUsd::from_dollars(bad), None);
        }
    }
}
