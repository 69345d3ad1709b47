//! Finds the price of a model, among the operator's prices and the built-in ones.
//!
//! The built-in prices are data from the `genai-prices` project, under the licence in `data/LICENSE`.
//! `scripts/update-model-prices` regenerates them.

#![forbid(unsafe_code)]

mod names;

use std::sync::LazyLock;

use prism_types::model::{ModelPrice, PriceOverrides};
use serde::Deserialize;

use names::NamePattern;

#[derive(Deserialize)]
struct ListedModel {
    model: String,
    names: NamePattern,
    /// `None` if the model is not charged by text tokens. Its row keeps a later one from matching.
    price: Option<ModelPrice>,
}

static MODELS: LazyLock<Vec<ListedModel>> = LazyLock::new(|| {
    let lines = include_str!("../data/prices.jsonl").lines();
    let parse = |line| serde_json::from_str(line).expect("a test parses the built-in prices");
    lines.map(parse).collect()
});

/// The price of a model as a request names it, in any case.
///
/// An override of the exact name comes first, then the longest prefix, and then the built-in price.
pub fn price_of(model: &str, overrides: &PriceOverrides) -> Option<ModelPrice> {
    let model = model.to_ascii_lowercase();
    let model = model.strip_prefix("models/").unwrap_or(&model);
    let matches = overrides.iter().filter_map(|(name, price)| {
        let length = match name.strip_suffix('*') {
            Some(prefix) => has_prefix(model, prefix).then_some(prefix.len()),
            None => name.eq_ignore_ascii_case(model).then_some(usize::MAX),
        };
        Some((length?, *price))
    });
    let listed = MODELS.iter().find(|it| it.names.matches(model));
    let listed = listed.and_then(|it| it.price);
    let Some((_, mut price)) = matches.max_by_key(|(length, _)| *length) else {
        return listed;
    };
    price.context_tokens = price
        .context_tokens
        .or(listed.and_then(|it| it.context_tokens));
    Some(price)
}

fn has_prefix(text: &str, prefix: &str) -> bool {
    let start = text.get(..prefix.len());
    start.is_some_and(|it| it.eq_ignore_ascii_case(prefix))
}

/// The built-in prices, each with its model's main name.
pub fn built_in() -> impl Iterator<Item = (&'static str, ModelPrice)> {
    MODELS.iter().filter_map(|it| Some((&*it.model, it.price?)))
}

/// The origin and date of the built-in prices.
pub fn source() -> &'static str {
    include_str!("../data/source.txt").trim_end()
}

#[cfg(test)]
mod tests {
    use prism_types::model::{NanoUsd, TokenCounts, TokenRates};

    use super::*;

    #[derive(Deserialize)]
    struct Sample {
        model: String,
        tokens: TokenCounts,
        cost: u64,
    }

    #[test]
    fn costs_equal_those_that_the_source_calculates() {
        let lines = include_str!("../data/sample-costs.jsonl").lines();
        let samples = Vec::from_iter(lines.map(|it| serde_json::from_str::<Sample>(it).unwrap()));
        assert!(samples.len() > 20);
        for sample in samples {
            let price = price_of(&sample.model, &PriceOverrides::new()).unwrap();
            let cost = price.cost(sample.tokens).0;
            assert!(cost.abs_diff(sample.cost) <= 1, "{}: {cost}", sample.model);
        }
    }

    #[test]
    fn other_spellings_of_a_model_have_its_price() {
        let price = |model| price_of(model, &PriceOverrides::new());
        for (name, other) in [
            ("gpt-4o-mini", "GPT-4o-mini-2024-07-18"),
            ("gemini-2.5-flash", "models/gemini-2.5-flash"),
            ("claude-sonnet-4-5", "claude-sonnet-4-5-20250929"),
        ] {
            assert!(price(name).is_some(), "{name}");
            assert_eq!(price(other), price(name), "{other}");
        }
        assert_eq!([price(""), price("my-model"), price("tts-1")], [None; 3]);
    }

    #[test]
    fn models_for_other_media_have_no_price() {
        for model in [
            "gpt-4o-audio-preview",
            "gpt-5-image",
            "gemini-2.5-flash-tts",
        ] {
            assert_eq!(price_of(model, &PriceOverrides::new()), None, "{model}");
        }
    }

    #[test]
    fn the_most_specific_override_wins() {
        let rates = |input| ModelPrice {
            rates: TokenRates {
                input: NanoUsd(input),
                ..TokenRates::default()
            },
            ..ModelPrice::default()
        };
        let names = [("*", 1), ("GPT-*", 2), ("gpt-4o*", 3), ("gpt-4o", 4)];
        let overrides = names
            .map(|(name, input)| (name.to_owned(), rates(input)))
            .into();
        let input = |model| price_of(model, &overrides).unwrap().rates.input.0;
        let models = ["llama", "gpt-5", "gpt-4o-mini", "gpt-4o"];
        assert_eq!(models.map(input), [1, 2, 3, 4]);
    }
}
