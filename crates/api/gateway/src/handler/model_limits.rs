//! Parses changes to the model limits of budgets, allowances and retried jobs.

use prism_types::model::{ModelBudget, NanoUsd};

use crate::handler::api_error::{ApiError, ApiResult};

/// The name of a request's field, and its text if the request has it.
pub(crate) type LimitField<'a> = (&'static str, Option<&'a str>);

/// Applies the fields for cost, tokens and rate. An omitted one keeps its limit.
pub(crate) fn updated(
    old: ModelBudget,
    [usd, tokens, rate]: [LimitField<'_>; 3],
) -> ApiResult<ModelBudget> {
    Ok(ModelBudget {
        cost: limit(usd, old.cost, "dollars from 0 to 1e9", |text| {
            NanoUsd::from_dollars(text.parse().ok()?)
        })?,
        tokens: limit(tokens, old.tokens, "a whole number", |text| {
            text.parse().ok()
        })?,
        calls_per_minute: limit(rate, old.calls_per_minute, "1 or more calls", |text| {
            text.parse().ok().filter(|calls| *calls > 0)
        })?,
    })
}

fn limit<T>(
    (field, text): LimitField<'_>,
    old: Option<T>,
    expected: &str,
    parse: fn(&str) -> Option<T>,
) -> ApiResult<Option<T>> {
    match text {
        None => Ok(old),
        Some("none") => Ok(None),
        Some(text) => parse(text).map(Some).ok_or_else(|| {
            let shown = &text[..text.floor_char_boundary(40)];
            ApiError::invalid(format!(
                "{field} is {shown:?}; expected {expected}, or `none`"
            ))
            .detail("field", field)
        }),
    }
}
