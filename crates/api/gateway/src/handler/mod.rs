//! What all handlers share: requests, responses, errors, lists and streams.

pub(crate) mod accept;
pub(crate) mod api_error;
pub(crate) mod api_request;
pub(crate) mod direct;
pub(crate) mod effect;
pub(crate) mod list;
pub(crate) mod locks;
pub(crate) mod log_encoder;
pub(crate) mod memory_budget;
pub(crate) mod model_limits;
pub(crate) mod output_event;
pub(crate) mod query;
pub(crate) mod registry;
pub(crate) mod removed_views;
pub(crate) mod response;
pub(crate) mod sse;
pub(crate) mod stack_key;
pub(crate) mod stream;
pub(crate) mod watch;
pub(crate) mod workload_lookup;
