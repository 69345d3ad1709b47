//! Handlers for `/model-prices`. Model names contain slashes, so they are not in the path.

use axum::body::Body;
use axum::http::Response;
use prism_api::{ModelPriceBody, ModelPriceView};
use prism_model_prices::{built_in, price_of, source};
use prism_state::{Command, ModelCommand};
use prism_types::model::{ModelPrice, NanoUsd, PriceOverrides, TokenRates};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::{list, response};

fn view(model: &str, price: ModelPrice, is_override: bool) -> ModelPriceView {
    ModelPriceView {
        model: model.to_owned(),
        input: price.rates.input.dollars(),
        output: price.rates.output.dollars(),
        cache_read: price.rates.cache_read.map(NanoUsd::dollars),
        cache_write: price.rates.cache_write.map(NanoUsd::dollars),
        long_input_tokens: price.long_input.map(|(tokens, _)| tokens),
        source: if is_override { "override" } else { "built-in" }.to_owned(),
        origin: (!is_override).then(|| source().to_owned()),
    }
}

fn is_overridden(model: &str, overrides: &PriceOverrides) -> bool {
    !overrides.is_empty()
        && (overrides.contains_key(model)
            || price_of(model, overrides) != price_of(model, &PriceOverrides::new()))
}

/// The overrides, and the built-in prices that still apply.
fn all(overrides: &PriceOverrides) -> Vec<ModelPriceView> {
    let own = overrides.iter().map(|(model, it)| view(model, *it, true));
    let others = built_in()
        .filter(|(model, _)| !is_overridden(model, overrides))
        .map(|(model, price)| view(model, price, false));
    let mut views = Vec::from_iter(own.chain(others));
    views.sort_by_cached_key(sort_key);
    views.dedup_by_key(|it| sort_key(it));
    views
}

fn sort_key(view: &ModelPriceView) -> String {
    format!("{}{}", u8::from(view.origin.is_some()), view.model)
}

pub(super) async fn list(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let overrides = app.control.read(|s| s.price_overrides().clone()).await;
    let views = match request.query.text("model") {
        None => all(&overrides),
        Some(model) => {
            let price = price_of(model, &overrides);
            Vec::from_iter(price.map(|it| view(model, it, is_overridden(model, &overrides))))
        }
    };
    response::json(&list::paginate(request, views, "mp", sort_key)?)
}

pub(super) async fn set(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let body: ModelPriceBody = request.json()?;
    let rate = |field: &str, dollars: f64| {
        NanoUsd::from_dollars(dollars).ok_or_else(|| {
            let message = format!("{field} is {dollars}; expected dollars from 0 to 1e9");
            ApiError::invalid(message).detail("field", field)
        })
    };
    let optional = |field, dollars: Option<f64>| dollars.map(|it| rate(field, it)).transpose();
    let price = ModelPrice {
        rates: TokenRates {
            input: rate("input", body.input)?,
            output: rate("output", body.output)?,
            cache_read: optional("cache_read", body.cache_read)?,
            cache_write: optional("cache_write", body.cache_write)?,
            cache_write_hour: None,
        },
        ..ModelPrice::default()
    };
    let command = ModelCommand::SetPrice(body.model, Some(Box::new(price)));
    app.propose(request, Command::Model(command)).await?;
    Ok(response::no_content())
}

pub(super) async fn remove(app: &App, request: &ApiRequest) -> ApiResult<Response<Body>> {
    let model = request.query.text("model").ok_or_else(|| {
        ApiError::invalid("query parameter model is required").detail("field", "model")
    })?;
    let command = ModelCommand::SetPrice(model.to_owned(), None);
    app.propose(request, Command::Model(command)).await?;
    Ok(response::no_content())
}
