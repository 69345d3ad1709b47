//! Formats the costs of model calls.

use prism_types::model::NanoUsd;

/// Formats dollars, with enough digits that a small amount is not zero.
pub fn dollars(amount: f64) -> String {
    NanoUsd::from_dollars(amount).map_or_else(|| format!("${amount}"), |it| it.to_string())
}

/// Formats a sum that lacks the cost of `unknown_calls`.
pub fn total_cost(amount: f64, unknown_calls: u64) -> String {
    match unknown_calls {
        0 => dollars(amount),
        _ if amount > 0.0 => format!("at least {}", dollars(amount)),
        _ => "unknown".to_owned(),
    }
}

/// Appends the limit, if there is one.
pub fn with_limit(used: String, limit: Option<String>) -> String {
    match limit {
        Some(limit) => format!("{used} of {limit}"),
        None => used,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_with_unknown_costs_is_not_shown_as_exact() {
        let texts = [total_cost(0.0, 0), total_cost(0.0, 2), total_cost(1.5, 2)];
        assert_eq!(texts, ["$0.00", "unknown", "at least $1.50"]);
    }
}
