//! Formats the cost, tokens and outcome of model calls. An unknown cost never reads as zero.

use prism_api::{LimitedAmount, ModelCallView};
use prism_types::model::{CallMetering, NanoUsd};

use crate::format;
use crate::ui::{Badge, Cell, Tone};

pub(crate) fn dollars(usd: f64) -> String {
    NanoUsd::from_dollars(usd).map_or_else(|| format!("${usd:.0}"), |it| it.to_string())
}

/// A sum of costs. `is_partial` means that it lacks calls whose cost is unknown.
pub(crate) fn total_cost(usd: f64, is_partial: bool) -> String {
    match is_partial {
        false => dollars(usd),
        true if usd > 0.0 => format!("at least {}", dollars(usd)),
        true => "unknown".to_owned(),
    }
}

/// `3 model calls`
pub(crate) fn counted(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", format::count(count))
}

fn is_metered_as(call: &ModelCallView, metering: CallMetering) -> bool {
    call.metering == metering.as_str()
}

/// Whether the call was sent, and may have cost an amount that Prism does not know.
pub(crate) fn has_unknown_cost(call: &ModelCallView) -> bool {
    call.cost_usd.is_none() && !is_metered_as(call, CallMetering::Refused)
}

/// Whether the call's token counts mean anything.
pub(crate) fn has_tokens(call: &ModelCallView) -> bool {
    !is_metered_as(call, CallMetering::Refused) && !is_metered_as(call, CallMetering::Unmetered)
}

pub(crate) fn cost(call: &ModelCallView) -> Cell {
    match call.cost_usd {
        _ if is_metered_as(call, CallMetering::Refused) => Cell::empty(),
        Some(usd) if is_metered_as(call, CallMetering::Estimated) => {
            Cell::text(dollars(usd)).note("estimated")
        }
        Some(usd) => Cell::text(dollars(usd)),
        None => Cell::text("Unknown"),
    }
}

pub(crate) fn tokens(call: &ModelCallView, count: u64) -> Cell {
    Cell::optional(has_tokens(call).then(|| format::count(count)))
}

/// The model that answered, or else the one that was requested.
pub(crate) fn model(call: &ModelCallView) -> &str {
    let names = [call.response_model.as_deref(), Some(call.model.as_str())];
    let named = names.into_iter().flatten().find(|name| !name.is_empty());
    named.unwrap_or("(no model)")
}

pub(crate) fn outcome(call: &ModelCallView) -> (String, Tone) {
    match call.status {
        _ if is_metered_as(call, CallMetering::Refused) => ("Refused".to_owned(), Tone::Warning),
        None => ("No response".to_owned(), Tone::Bad),
        Some(status @ 400..) => (format!("HTTP {status}"), Tone::Bad),
        _ if is_metered_as(call, CallMetering::Unmetered) => {
            ("Unmetered".to_owned(), Tone::Warning)
        }
        _ if is_metered_as(call, CallMetering::Estimated) => {
            ("Incomplete".to_owned(), Tone::Warning)
        }
        Some(_) => ("Completed".to_owned(), Tone::Good),
    }
}

pub(crate) fn badge(call: &ModelCallView) -> Badge {
    let (label, tone) = outcome(call);
    Badge::new(label, tone)
}

pub(crate) fn duration(millis: f64) -> String {
    format::duration(millis.round() as u64)
}

/// A bar that compares an amount with its limit, or only the amount if there is no limit.
pub(crate) fn limited(amount: &LimitedAmount, show: fn(f64) -> String) -> Cell {
    /// The steps of the bar.
    const SCALE: u64 = 1_000;
    let Some(limit) = amount.limit else {
        return Cell::text(show(amount.used));
    };
    let filled = match amount.used >= limit {
        true => (Tone::Warning, SCALE),
        false => {
            let steps = amount.used / limit * SCALE as f64;
            (Tone::Active, steps.ceil() as u64)
        }
    };
    let label = format!("{} of {}", show(amount.used), show(limit));
    Cell::progress(&[filled], SCALE, label)
}

/// Like [`limited`], for a sum of costs. `is_partial` is as in [`total_cost`].
pub(crate) fn limited_cost(cost: &LimitedAmount, is_partial: bool) -> Cell {
    let total = || Cell::text(format::capitalize(&total_cost(cost.used, is_partial)));
    match cost.limit {
        None => total(),
        Some(_) if !is_partial => limited(cost, dollars),
        Some(_) if cost.used > 0.0 => limited(cost, dollars).note("and an unknown amount"),
        Some(limit) => total().note(format!("limit {}", dollars(limit))),
    }
}

pub(crate) fn whole_number(value: f64) -> String {
    format::count(value as u64)
}
