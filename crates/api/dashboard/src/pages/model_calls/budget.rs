//! Shows and changes the model budget of a job, sweep, sandbox, workload or agent.

use askama::Template;
use axum::http::StatusCode;
use prism_api::{LimitedAmount, ModelBudgetUpdate, ModelBudgetView, Op, routes};
use prism_types::Verb;

use super::{cells, work_url};
use crate::ui::{Cell, Facts, Layout};
use crate::{FormData, PageContext, PageError, PageResult, format};

#[derive(Template)]
#[template(path = "model_calls/budget.html")]
struct BudgetForm {
    form: FormData,
    error: Option<String>,
    refusal: Option<&'static str>,
    totals: Facts,
    has_unaccepted_calls: bool,
}

/// Whether the limit on cost or on tokens is used up.
pub(crate) fn is_spent(budget: &ModelBudgetView) -> bool {
    budget.usd.is_some_and(|limit| budget.used_usd >= limit)
        || budget
            .tokens
            .is_some_and(|limit| budget.used_tokens >= limit)
}

/// Explains why the budget admits no further calls.
pub(super) fn refusal(budget: &ModelBudgetView) -> Option<&'static str> {
    let has_limit = budget.usd.is_some() || budget.tokens.is_some();
    if is_spent(budget) {
        Some("The model budget is used up. No further calls are sent until it is raised.")
    } else if has_limit && budget.unmetered_unaccepted {
        Some("A reply could not be metered. No further calls are sent until that is accepted.")
    } else {
        None
    }
}

pub(super) fn facts(budget: &ModelBudgetView) -> Facts {
    let amount = |used: f64, limit: Option<f64>| LimitedAmount { used, limit };
    let is_partial = budget.unpriced + budget.unmetered > 0;
    let mut cost = cells::limited_cost(&amount(budget.used_usd, budget.usd), is_partial);
    if budget.usd.is_none() {
        cost = cost.note("no limit");
    }
    let tokens = amount(budget.used_tokens as f64, budget.tokens.map(|it| it as f64));
    let tokens = cells::limited(&tokens, cells::whole_number).note(if budget.tokens.is_none() {
        "no limit"
    } else {
        ""
    });
    let unknown = [
        (budget.unpriced, "unpriced"),
        (budget.unmetered, "unmetered"),
    ]
    .into_iter()
    .filter(|(count, _)| *count > 0)
    .map(|(count, kind)| format!("({} {kind})", format::count(count)));
    let rate = budget.calls_per_minute.map(|it| format!("{it} per minute"));
    Facts::new()
        .cell("Cost", cost)
        .cell("Tokens", tokens)
        .cell(
            "Calls",
            Cell::count(budget.calls).note(Vec::from_iter(unknown).join(" ")),
        )
        .text("Rate limit", rate.unwrap_or_default())
}

pub(super) fn work_name(budget: &ModelBudgetView) -> &str {
    budget.work_name.as_deref().unwrap_or(&budget.work)
}

/// The route is open to any token's scope, and its handler checks the right to change the work.
pub(crate) fn can_change(cx: &PageContext, budget: &ModelBudgetView) -> bool {
    let caller = cx.caller();
    let may_change = caller
        .verbs
        .as_ref()
        .is_none_or(|verbs| verbs.contains(&Verb::Change));
    may_change && caller.may_in(Op::ModelBudgetSet, &budget.namespace)
}

/// The address of the page of the budget's work.
pub(super) fn work_page(cx: &PageContext, budget: &ModelBudgetView) -> String {
    work_url(cx, budget.work_kind, &budget.work, &budget.namespace)
}

pub(super) async fn edit(cx: PageContext) -> PageResult {
    render(&cx, FormData::default(), None).await
}

pub(super) async fn save(cx: PageContext, form: FormData) -> PageResult {
    let update = ModelBudgetUpdate {
        usd: form.optional("usd")?,
        tokens: form.optional("tokens")?,
        calls_per_minute: form.optional("calls_per_minute")?,
        accept_unmetered: form.optional("accept_unmetered")?,
    };
    let request = routes::ModelBudgetSet.at(cx.param("id"));
    match request.json(&update).call(&cx).await {
        Ok(budget) => cx.redirect(&work_page(&cx, &budget)),
        Err(error) if error.status.is_client_error() => render(&cx, form, Some(error)).await,
        Err(error) => Err(error),
    }
}

async fn render(cx: &PageContext, form: FormData, error: Option<PageError>) -> PageResult {
    let budget: ModelBudgetView = routes::ModelBudgetGet.at(cx.param("id")).call(cx).await?;
    let status = error.as_ref().map_or(StatusCode::OK, |error| error.status);
    let page = BudgetForm {
        form,
        error: error.map(|error| format::capitalize(&error.message)),
        refusal: refusal(&budget),
        totals: facts(&budget),
        has_unaccepted_calls: budget.unmetered_unaccepted,
    };
    let period = match budget.monthly {
        true => "The limits apply to each month in UTC.",
        false => "The limits are totals, which include what is already used.",
    };
    Layout::new("Model budget")
        .crumb(work_name(&budget), work_page(cx, &budget))
        .subtitle(period)
        .status(status)
        .render(cx, &page)
}
