//! Handlers for metered model calls, their budgets and the prices of models.

mod budgets;
mod call_view;
mod calls;
pub(crate) mod handlers;
mod node_calls;
mod prices;
mod work;
