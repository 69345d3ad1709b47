//! Prices of models, and the cost of a call.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{NanoUsd, Reservation, TokenCounts};

/// The context window that is assumed for a model without a known one.
const DEFAULT_CONTEXT_TOKENS: u64 = 200_000;
/// The most output that is assumed for a call that sets no limit.
const DEFAULT_OUTPUT_TOKENS: u64 = 128_000;

/// The operator's prices, by model name. A name that ends in `*` is a prefix.
pub type PriceOverrides = BTreeMap<String, ModelPrice>;

/// Prices of a million tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenRates {
    /// Input that is not cached.
    pub input: NanoUsd,
    /// Output, including reasoning.
    pub output: NanoUsd,
    /// Input from the cache. By default, it costs as much as other input.
    pub cache_read: Option<NanoUsd>,
    /// Input that is written to the cache. By default, it costs as much as other input.
    pub cache_write: Option<NanoUsd>,
    /// Input that is cached for an hour. By default, it costs as much as other cache writes.
    pub cache_write_hour: Option<NanoUsd>,
}

impl TokenRates {
    /// The rates of plain input, cache reads, cache writes and cache writes for an hour.
    fn inputs(&self) -> [NanoUsd; 4] {
        let write = self.cache_write.unwrap_or(self.input);
        let read = self.cache_read.unwrap_or(self.input);
        [
            self.input,
            read,
            write,
            self.cache_write_hour.unwrap_or(write),
        ]
    }
}

/// The price of one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ModelPrice {
    /// The usual rates.
    pub rates: TokenRates,
    /// The rates of a whole call whose input exceeds this many tokens.
    pub long_input: Option<(u64, TokenRates)>,
    /// The size of the context window.
    pub context_tokens: Option<u64>,
}

impl ModelPrice {
    /// The cost of a call.
    pub fn cost(&self, tokens: TokenCounts) -> NanoUsd {
        let rates = self.rates_for(tokens.input);
        let cached = tokens.cache_read.saturating_add(tokens.cache_write);
        let inputs = [
            tokens.input.saturating_sub(cached),
            tokens.cache_read,
            tokens.cache_write.saturating_sub(tokens.cache_write_hour),
            tokens.cache_write_hour,
        ];
        let parts = inputs.into_iter().zip(rates.inputs());
        total(parts.chain([(tokens.output, rates.output)]))
    }

    /// Rates for input beyond the context window show that a larger window is available.
    fn largest_input(&self) -> Option<u64> {
        let long_from = self.long_input.map_or(0, |(above, _)| above);
        self.context_tokens.filter(|window| *window > long_from)
    }

    fn max_cost(&self, input: u64, output: u64) -> NanoUsd {
        let rates = self.rates_for(input);
        let dearest = rates.inputs().into_iter().max().unwrap_or_default();
        total([(input, dearest), (output, rates.output)].into_iter())
    }

    fn rates_for(&self, input: u64) -> TokenRates {
        let long = self.long_input.filter(|(above, _)| input > *above);
        long.map_or(self.rates, |(_, rates)| rates)
    }
}

/// Rounds up, so that no call is free unless its price is zero.
fn total(parts: impl Iterator<Item = (u64, NanoUsd)>) -> NanoUsd {
    let products = parts.map(|(tokens, rate)| u128::from(tokens) * u128::from(rate.0));
    let sum = products.fold(0, u128::saturating_add).div_ceil(1_000_000);
    NanoUsd(u64::try_from(sum).unwrap_or(u64::MAX))
}

/// The most tokens that a request can use, as far as its body tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallBounds {
    /// `None` if the request refers to input on the server, such as a file or an earlier response.
    pub input: Option<u64>,
    /// The limit of one answer, or `None` if the request sets none. Embeddings have 0.
    pub output: Option<u64>,
    /// The number of answers that the request asks for.
    pub answers: u32,
}

impl CallBounds {
    /// The most input and output tokens of the call.
    pub fn max_tokens(self, price: Option<&ModelPrice>) -> (u64, u64) {
        let context = price.and_then(|it| it.context_tokens);
        let context = context.unwrap_or(DEFAULT_CONTEXT_TOKENS);
        let answers = u64::from(self.answers.max(1));
        // Each prompt has its own window, and embeddings take any number of them.
        let window = price.and_then(ModelPrice::largest_input);
        let window = window.filter(|_| self.output != Some(0));
        let input_max = window.map_or(u64::MAX, |it| it.saturating_mul(answers));
        let input = self.input.map_or(context, |it| it.min(input_max));
        let output = self.output.unwrap_or(context.min(DEFAULT_OUTPUT_TOKENS));
        (input, output.saturating_mul(answers))
    }

    /// The most that the call can use.
    pub fn reservation(self, price: Option<&ModelPrice>) -> Reservation {
        let (input, output) = self.max_tokens(price);
        Reservation {
            cost: price.map(|it| it.max_cost(input, output)),
            tokens: input.saturating_add(output),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(input: u64, output: u64) -> TokenRates {
        TokenRates {
            input: NanoUsd(input * 1_000_000),
            output: NanoUsd(output * 1_000_000),
            cache_read: Some(NanoUsd(1_000_000)),
            cache_write: Some(NanoUsd(input * 2_000_000)),
            cache_write_hour: None,
        }
    }

    fn price() -> ModelPrice {
        ModelPrice {
            rates: rates(10, 100),
            long_input: Some((1_000, rates(20, 200))),
            context_tokens: Some(2_000),
        }
    }

    #[test]
    fn cached_input_is_charged_once_at_its_own_rate() {
        let tokens = TokenCounts {
            input: 100,
            cache_read: 50,
            cache_write: 20,
            output: 3,
            ..TokenCounts::default()
        };
        assert_eq!(price().cost(tokens), NanoUsd(300 + 50 + 400 + 300));
    }

    #[test]
    fn long_input_raises_the_rates_of_the_whole_call() {
        let cost = |input| {
            price().cost(TokenCounts {
                input,
                output: 1,
                ..TokenCounts::default()
            })
        };
        assert_eq!(
            [cost(1_000), cost(1_001)],
            [NanoUsd(10_100), NanoUsd(20_220)]
        );
    }

    #[test]
    fn reserved_input_is_capped_only_by_a_known_context_window() {
        let extensible = ModelPrice {
            context_tokens: Some(1_000),
            ..price()
        };
        for (price, output, answers, expected) in [
            (Some(price()), 1, 1, 2_000),
            (Some(price()), 1, 2, 4_000),
            (Some(price()), 0, 1, 900_000),
            (Some(extensible), 1, 1, 900_000),
            (None, 1, 1, 900_000),
        ] {
            let bounds = CallBounds {
                input: Some(900_000),
                output: Some(output),
                answers,
            };
            assert_eq!(bounds.max_tokens(price.as_ref()).0, expected);
        }
    }

    #[test]
    fn a_request_without_bounds_reserves_the_context_window() {
        let bounds = CallBounds {
            input: None,
            output: None,
            answers: 2,
        };
        let reserved = bounds.reservation(Some(&price()));
        assert_eq!(reserved.tokens, 6_000);
        assert_eq!(reserved.cost, Some(NanoUsd(2_000 * 40 + 4_000 * 200)));
        assert_eq!(bounds.reservation(None).cost, None);
    }
}
