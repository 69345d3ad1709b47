//! Routes for model calls, budgets and prices.
//!
//! Calls and budgets belong to any kind of work, so their handlers check the token's scope.

use prism_types::Noun;

use crate::route::ParamKind;
use crate::row::{CURSOR, LIMIT, NAMESPACE, delete, get, param, post, put};
use crate::{
    ModelBudgetUpdate, ModelBudgetView, ModelCallPage, ModelCallView, ModelPriceBody,
    ModelPriceView, Page, Role,
};

declare_routes! {
    /// List the model calls of work whose logs the token may read, newest first
    ModelCallList() -> ModelCallPage = get("/api/v1/model-calls", Noun::Namespaces)
        .for_any_token()
        .query(&[
            LIMIT,
            CURSOR,
            NAMESPACE,
            param("work", ParamKind::Texts, "Only the job, sweep, sandbox, workload or agent with this ID; may be repeated. Overrides `namespace`"),
            param("task", ParamKind::Integer(u32::MAX as u64), "Only the task with this index"),
            param("turn", ParamKind::Integer(u64::MAX), "Only this turn of an agent"),
            param("model", ParamKind::Text, "Only this model"),
            param("since", ParamKind::Time, "Only calls that started at or after this time"),
        ]);

    /// Get a model call with its bodies, if the token may read the logs of its work
    ModelCallGet() -> ModelCallView = get("/api/v1/model-calls/{id}", Noun::Namespaces)
        .for_any_token();

    /// Get the model budget and usage of the job, sweep, sandbox, workload or agent with this ID
    ModelBudgetGet() -> ModelBudgetView = get("/api/v1/model-budgets/{id}", Noun::Namespaces)
        .for_any_token();

    /// Change the model budget of work that the token may change, or accept its unmetered calls
    ModelBudgetSet(ModelBudgetUpdate) -> ModelBudgetView = post("/api/v1/model-budgets/{id}", Noun::Namespaces)
        .for_any_token()
        .role(Role::Submitter);

    /// List the prices of models, overrides first
    ModelPriceList() -> Page<ModelPriceView> = get("/api/v1/model-prices", Noun::Cluster)
        .query(&[
            LIMIT,
            CURSOR,
            param("model", ParamKind::Text, "Only the price that applies to this model"),
        ]);

    /// Override the price of a model for later calls
    ModelPriceSet(ModelPriceBody) = put("/api/v1/model-prices", Noun::Cluster)
        .role(Role::Admin);

    /// Remove the override of a model's price
    ModelPriceRemove() = delete("/api/v1/model-prices", Noun::Cluster)
        .query(&[param("model", ParamKind::Text, "The name of the override; required")])
        .role(Role::Admin);
}
