//! Handlers for `/allowances`.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use prism_api::{AllowanceUpdate, AllowanceView, LimitedAmount};
use prism_state::{
    AllowanceCheck, AllowanceCommand, AllowanceHolder, AllowanceLimits, AllowanceRecord, Command,
    State, UsageAccount, Visibility, usage_hours,
};
use prism_types::model::NanoUsd;
use prism_types::{Name, Reason};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::model_limits;
use crate::handler::{list, response};

fn view(state: &State, check: &AllowanceCheck<'_>, record: &AllowanceRecord) -> AllowanceView {
    let [cpu, memory, gpu] = usage_hours(state.allowance_usage(record));
    let amount = |used, limit| LimitedAmount { used, limit };
    let devices = |thousandths: u32| f64::from(thousandths) / 1e3;
    let (limits, spent) = (record.limits, state.allowance_model_spend(record));
    AllowanceView {
        holder: state.holder_name(&record.holder),
        gpu: amount(
            devices(check.gpu_use(record).total),
            limits.gpu.map(|it| devices(it.0)),
        ),
        cpu_hours: amount(cpu, limits.cpu_hours),
        memory_gib_hours: amount(memory, limits.memory_gib_hours),
        gpu_hours: amount(gpu, limits.gpu_hours),
        exhausted: state.spent_limit(record, true).is_some()
            || state.is_model_allowance_spent(record),
        renews: record.renews,
        model_usd: amount(
            spent.cost.dollars(),
            limits.models.cost.map(NanoUsd::dollars),
        ),
        model_tokens: amount(
            spent.tokens() as f64,
            limits.models.tokens.map(|it| it as f64),
        ),
        model_rate: limits.models.calls_per_minute,
        unknown_cost_calls: spent.unpriced.saturating_add(spent.unmetered),
    }
}

/// An account's totals span namespaces, so a token for some namespaces sees only its own account.
fn is_visible(state: &State, request: &ApiRequest, holder: &AllowanceHolder) -> bool {
    match holder {
        AllowanceHolder::Namespace(name) | AllowanceHolder::AgentType(name, _) => {
            request.can_see(name)
        }
        AllowanceHolder::Account(account) => request.caller.as_ref().is_none_or(|caller| {
            caller.scope.allows_all_namespaces()
                || state
                    .token(caller.token)
                    .is_some_and(|token| state.account_of_token(token) == *account)
        }),
    }
}

pub(crate) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let visible = |s: &State| -> Vec<AllowanceView> {
        let check = AllowanceCheck::new(s);
        s.allowances()
            .filter(|it| is_visible(s, request, &it.holder))
            .map(|it| view(s, &check, it))
            .collect()
    };
    app.control.commit_model_usage().await;
    let views = app.control.read(visible).await;
    response::json(&list::paginate_by_digest(request, views, "al", |it| {
        it.holder.clone()
    })?)
}

/// Parses `NAMESPACE/NAME` or `NAME`. The allowance of a removed type can still be changed.
fn find_type(state: &State, text: &str) -> ApiResult<AllowanceHolder> {
    let (namespace, name) = text.split_once('/').unwrap_or(("default", text));
    let namespace = &state
        .find_namespace(namespace, &Visibility::everything())?
        .name;
    let known = name.parse().ok().and_then(|name: Name| {
        let exists = state.agents().type_named(namespace, &name).is_some();
        let holder = AllowanceHolder::AgentType(namespace.clone(), name);
        (exists || state.allowance(&holder).is_some()).then_some(holder)
    });
    known.ok_or_else(|| {
        let message = format!(
            "there is no agent type {name:?} in namespace {namespace}; see prismctl agent types"
        );
        ApiError::not_found(message).detail("field", "holder")
    })
}

/// Accepts only known accounts, because a limit on a mistyped name would limit nothing.
fn find_holder(state: &State, text: &str) -> ApiResult<AllowanceHolder> {
    if let Some(name) = text.strip_prefix("namespace:") {
        let record = state.find_namespace(name, &Visibility::everything())?;
        return Ok(AllowanceHolder::Namespace(record.name.clone()));
    }
    if let Some(name) = text.strip_prefix("type:") {
        return find_type(state, name);
    }
    let keys = state.usage_rows().map(|(key, _)| key);
    let keys = keys.chain(state.model_usage_rows().map(|(key, _)| key));
    let charged: BTreeSet<_> = keys.map(|key| &key.account).collect();
    let accounts = state
        .tokens()
        .map(|token| state.account_of_token(token))
        .chain(state.users().map(|user| UsageAccount::User(user.id)))
        .chain(charged.into_iter().cloned());
    let known = accounts
        .map(AllowanceHolder::Account)
        .chain(state.allowances().map(|it| it.holder.clone()));
    let matches = known.filter(|it| {
        [state.holder_name(it), it.to_string()]
            .iter()
            .any(|name| name == text)
    });
    let mut matches: BTreeSet<_> = matches.collect();
    if matches.len() > 1 {
        let message =
            format!("several users match {text:?}; use user:ID, with an ID from prismctl user ls");
        return Err(ApiError::invalid(message).detail("field", "holder"));
    }
    matches.pop_first().ok_or_else(|| {
        let message = format!("no work is charged to {text:?}; use namespace:NAME, type:NAME, or a user:NAME or token:NAME as in prismctl usage --by user");
        ApiError::new(Reason::NotFound, message).detail("field", "holder")
    })
}

fn updated<T: FromStr<Err: Display>>(
    field: &str,
    text: Option<&str>,
    old: Option<T>,
) -> ApiResult<Option<T>> {
    let invalid = |why: T::Err| {
        ApiError::invalid(format!("{field}: {why}; give a number or `none`")).detail("field", field)
    };
    match text {
        None => Ok(old),
        Some("none") => Ok(None),
        Some(text) => text.parse::<T>().map(Some).map_err(invalid),
    }
}

pub(crate) async fn set(app: &Arc<App>, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: AllowanceUpdate = request.json()?;
    let holder = app.control.read(|s| find_holder(s, &body.holder)).await?;
    let _turn = app.locks.turn(format!("allowance {holder}")).await;
    let old = app
        .control
        .read(|s| s.allowance(&holder).map(|it| it.limits))
        .await
        .unwrap_or_default();
    let limits = AllowanceLimits {
        gpu: updated("gpu", body.gpu.as_deref(), old.gpu)?,
        cpu_hours: updated("cpu_hours", body.cpu_hours.as_deref(), old.cpu_hours)?,
        memory_gib_hours: updated(
            "memory_gib_hours",
            body.memory_gib_hours.as_deref(),
            old.memory_gib_hours,
        )?,
        gpu_hours: updated("gpu_hours", body.gpu_hours.as_deref(), old.gpu_hours)?,
        models: model_limits::updated(
            old.models,
            [
                ("model_usd", body.model_usd.as_deref()),
                ("model_tokens", body.model_tokens.as_deref()),
                ("model_rate", body.model_rate.as_deref()),
            ],
        )?,
    };
    app.propose(
        request,
        Command::Allowance(AllowanceCommand::Set(holder, Box::new(limits))),
    )
    .await?;
    Ok(response::no_content())
}
