//! `GET /usage`: sums the ledger's rows for a range of dates.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use axum::body::Body;
use axum::http::Response;
use prism_api::UsageRow;
use prism_state::{AllowanceHolder, State, UsageAmount, UsageDate, UsageKey, usage_hours};
use prism_types::model::ModelSpend;

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

/// The first and last ledger date of a month or day. A month runs from day 0 to day 31, so that a
/// range from its first to its last day includes its merged rows.
fn parse_period(text: &str) -> Option<(UsageDate, UsageDate)> {
    let numbers: Vec<u32> = text
        .split('-')
        .map(|part| part.parse().ok())
        .collect::<Option<_>>()?;
    let [year @ 1970..=9999, month @ 1..=12, ref rest @ ..] = numbers[..] else {
        return None;
    };
    let is_leap = year.is_multiple_of(if year.is_multiple_of(100) { 400 } else { 4 });
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let (first, last) = match *rest {
        [] => (0, 31),
        [1] => (0, 1),
        [day] if day == days => (day, 31),
        [day] if (2..days).contains(&day) => (day, day),
        _ => return None,
    };
    let base = year * 10_000 + month * 100;
    Some((UsageDate(base + first), UsageDate(base + last)))
}

fn requested_dates(request: &ApiRequest, today: UsageDate) -> ApiResult<RangeInclusive<UsageDate>> {
    let period = |name: &str| {
        let invalid = || {
            ApiError::invalid(format!("{name}: expected a date as YYYY-MM or YYYY-MM-DD"))
                .detail("field", name)
        };
        request
            .query
            .text(name)
            .map(|text| parse_period(text).ok_or_else(invalid))
            .transpose()
    };
    let dates = match (period("month")?, period("from")?, period("to")?) {
        (None, None, None) => today.month()..=UsageDate(today.month().0 + 31),
        (Some((first, last)), None, None) => first..=last,
        (None, from, to) => {
            from.map_or(UsageDate(0), |it| it.0)..=to.map_or(UsageDate(u32::MAX), |it| it.1)
        }
        _ => {
            return Err(ApiError::invalid(
                "month cannot be combined with from or to",
            ));
        }
    };
    match dates.is_empty() {
        true => Err(ApiError::invalid("from is later than to").detail("field", "from")),
        false => Ok(dates),
    }
}

/// A token for some namespaces does not see the past of an earlier namespace with the same name.
fn is_visible(state: &State, request: &ApiRequest, key: &UsageKey) -> bool {
    let created = || {
        state
            .namespace(&key.namespace)
            .map(|it| UsageDate::of(it.created))
    };
    request
        .caller
        .as_ref()
        .is_none_or(|it| it.scope.allows_all_namespaces())
        || (request.can_see(&key.namespace)
            && created().is_some_and(|day| key.date >= day || key.date == day.month()))
}

/// The rows of both ledgers, from the month of the first date to the last date.
fn ledger_rows<'a>(
    state: &'a State,
    dates: &RangeInclusive<UsageDate>,
) -> impl Iterator<Item = (&'a UsageKey, UsageAmount, ModelSpend)> {
    let (first, last) = (dates.start().month(), *dates.end());
    let resources = state
        .usage_rows()
        .skip_while(move |(key, _)| key.date < first)
        .take_while(move |(key, _)| key.date <= last)
        .map(|(key, amount)| (key, *amount, ModelSpend::default()));
    let models = state
        .model_usage_rows()
        .filter(move |(key, _)| (first..=last).contains(&key.date))
        .map(|(key, spent)| (key, UsageAmount::default(), *spent));
    resources.chain(models)
}

/// A row without its group.
fn amounts((resources, models): (UsageAmount, ModelSpend)) -> UsageRow {
    let [cpu_hours, memory_gib_hours, gpu_hours] = usage_hours(resources);
    UsageRow {
        month: None,
        namespace: None,
        user: None,
        node: None,
        kind: None,
        cpu_hours,
        memory_gib_hours,
        gpu_hours,
        model_calls: models.calls,
        input_tokens: models.input_tokens,
        output_tokens: models.output_tokens,
        cost_usd: models.cost.dollars(),
        unpriced_calls: models.unpriced,
        unmetered_calls: models.unmetered,
    }
}

fn totals(
    state: &State,
    request: &ApiRequest,
    dates: &RangeInclusive<UsageDate>,
) -> ApiResult<Vec<UsageRow>> {
    let query = &request.query;
    let mut groups: Vec<&str> = query.words("by").collect();
    if groups.is_empty() {
        groups.push("namespace");
    }
    let by = |name: &'static str| groups.contains(&name);
    let (namespace, user) = (query.text("namespace"), query.text("user"));
    let (mut sums, mut names) = (BTreeMap::new(), BTreeMap::new());
    for (key, amount, spent) in ledger_rows(state, dates) {
        if !is_visible(state, request, key)
            || namespace.is_some_and(|it| it != key.namespace.as_str())
        {
            continue;
        }
        let name: &String = names
            .entry(&key.account)
            .or_insert_with(|| state.holder_name(&AllowanceHolder::Account(key.account.clone())));
        if user.is_some_and(|it| {
            it != name.as_str() && name.split_once(':').is_none_or(|(_, bare)| bare != it)
        }) {
            continue;
        }
        let is_covered = dates.contains(&key.date);
        if key.date == key.date.month()
            && !(is_covered && dates.contains(&UsageDate(key.date.0 + 31)))
        {
            return Err(ApiError::invalid(format!(
                "usage in {} is no longer stored by day; request the whole month",
                key.date
            )));
        }
        if is_covered {
            let group = (
                by("month").then_some(key.date.month()),
                by("namespace").then_some(&key.namespace),
                by("user").then_some(&key.account),
                key.node.as_ref().filter(|_| by("node")),
                by("kind").then_some(key.kind),
            );
            let sum: &mut (UsageAmount, ModelSpend) = sums.entry(group).or_default();
            *sum = (sum.0.plus(amount), sum.1.plus(spent));
        }
    }
    let views = sums
        .into_iter()
        .map(|((month, namespace, account, node, kind), sum)| UsageRow {
            month: month.map(|it| it.to_string()),
            namespace: namespace.cloned(),
            user: account.and_then(|it| names.get(&it).cloned()),
            node: node.cloned(),
            kind: kind.map(|it| it.as_str().to_owned()),
            ..amounts(sum)
        });
    Ok(views.collect())
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let dates = requested_dates(request, UsageDate::of(app.control.now()))?;
    app.control.commit_model_usage().await;
    let rows = app.control.read(|s| totals(s, request, &dates)).await?;
    if rows.is_empty() {
        list::reject_unmatchable(app, request).await?;
    }
    let key = |it: &UsageRow| {
        format!(
            "{:?}",
            (&it.month, &it.namespace, &it.user, &it.node, &it.kind)
        )
    };
    response::json(&list::paginate_by_digest(request, rows, "u", key)?)
}
