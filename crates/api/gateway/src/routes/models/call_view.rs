//! Converts a node's record of a model call for a caller who may see it.

use prism_api::ModelCallView;
use prism_state::State;
use prism_types::Name;
use prism_types::model::{ModelCall, NanoUsd};

use super::work::{MeteredWork, reads_all_kinds};
use crate::handler::api_request::ApiRequest;

/// The kind of removed work is unknown, and its namespace may have been recreated since.
fn may_read_removed(state: &State, request: &ApiRequest, call: &ModelCall) -> bool {
    let is_unlimited = request.visibility().allowed.is_none();
    let namespace = state.namespace(&call.namespace);
    let is_own = request.can_see(&call.namespace)
        && namespace.is_some_and(|it| it.created.0 <= call.work.unix_ms());
    (is_unlimited || is_own) && reads_all_kinds(request)
}

/// Returns `None` unless the caller may read the logs of the call's work.
pub(super) fn view(
    state: &State,
    request: &ApiRequest,
    node: &Name,
    call: ModelCall,
) -> Option<ModelCallView> {
    let work = MeteredWork::of(state, call.work);
    let is_visible = match &work {
        Some(work) => work.namespace == call.namespace && work.is_readable(request),
        None => may_read_removed(state, request, &call),
    };
    if !is_visible {
        return None;
    }
    let millis = |micros: u64| micros as f64 / 1e3;
    let bodies_truncated = call.bodies.as_ref().is_some_and(|it| it.is_truncated);
    let (request, response) = call.bodies.map(|it| (it.request, it.response)).unzip();
    Some(ModelCallView {
        id: call.id.to_string(),
        namespace: call.namespace.to_string(),
        work: call.work.to_string(),
        work_kind: work.as_ref().map(|it| it.kind),
        work_name: work.and_then(|it| it.name),
        task: call.run.as_task().map(|task| task.index),
        run: call.run.to_string(),
        node: node.to_string(),
        started: call.started,
        provider: call.provider.as_str().to_owned(),
        server: call.server,
        operation: call.operation.as_str().to_owned(),
        model: call.model,
        response_model: call.response_model,
        status: call.status,
        stream: call.is_stream,
        metering: call.metering.as_str().to_owned(),
        input_tokens: call.tokens.input,
        output_tokens: call.tokens.output,
        cache_read_tokens: call.tokens.cache_read,
        cache_write_tokens: call.tokens.cache_write,
        reasoning_tokens: call.tokens.reasoning,
        cost_usd: call.cost.map(NanoUsd::dollars),
        latency_ms: millis(call.latency_us),
        first_token_ms: call.first_token_us.map(millis),
        turn: call.context.turn,
        step: call.context.step,
        message: call.message,
        request,
        response,
        bodies_truncated,
    })
}
