//! The span of a model call, with OpenTelemetry's attributes for generative AI and without bodies.

use std::time::Duration;

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use prism_types::TraceContext;
use prism_types::model::{CallMetering, ModelCall, ModelProvider};

use super::{FinishedSpan, TraceTable, is_enabled, parse_traceparent};

/// Exports the span of a finished call. Outside an agent, the call joins the trace that `traces`
/// has for its job or instance, or else starts its own.
pub fn record_model_call(call: &ModelCall, traces: &TraceTable) {
    if !is_enabled() {
        return;
    }
    let parent = call.context.parent_span.as_deref();
    let parent = parent.and_then(parse_traceparent).or_else(|| {
        let instance = call.run.as_str().strip_prefix("s.");
        let instance = instance.and_then(|id| id.parse().ok());
        traces.context(instance.unwrap_or(call.work))
    });
    if parent.is_none_or(|it| it.sampled) {
        span_of(call, parent).export();
    }
}

fn span_of(call: &ModelCall, parent: Option<TraceContext>) -> FinishedSpan {
    let mut context = TraceContext::derived(&format!("call {}", call.id));
    context.trace_id = parent.unwrap_or(context).trace_id;
    let name = format!("{} {}", call.operation, call.model);
    let (name, latency) = (name.trim_end(), Duration::from_micros(call.latency_us));
    let mut span = FinishedSpan::new(name.to_owned(), context, parent, call.started, latency);
    span.set_client();
    span.text("gen_ai.operation.name", call.operation);
    let provider = match call.provider {
        ModelProvider::Gemini => "gcp.gemini",
        other => other.as_str(),
    };
    span.text("gen_ai.provider.name", provider);
    if !call.model.is_empty() {
        span.text("gen_ai.request.model", &call.model);
    }
    if let Some(model) = &call.response_model {
        span.text("gen_ai.response.model", model);
    }
    if let Some((host, port)) = call.server.rsplit_once(':') {
        span.text("server.address", host.trim_matches(['[', ']']));
        span.number("server.port", port.parse().unwrap_or_default());
    }
    if let Some(micros) = call.first_token_us {
        let seconds = Value::DoubleValue(Duration::from_micros(micros).as_secs_f64());
        span.add("gen_ai.response.time_to_first_chunk", seconds);
    }
    add_usage(&mut span, call);
    span.text("prism.model_call.id", call.id);
    span.text("prism.namespace", &call.namespace);
    span.text("prism.work.id", call.work);
    match (call.metering, call.status) {
        (CallMetering::Refused, _) => span.fail("refused"),
        (_, None) => span.fail("no_response"),
        (_, Some(status @ 400..)) => span.fail(&status.to_string()),
        (CallMetering::Estimated, _) => span.fail("incomplete"),
        _ => {}
    }
    span
}

/// Unknown counts and costs are left out, because a zero would be wrong.
fn add_usage(span: &mut FinishedSpan, call: &ModelCall) {
    span.text("prism.model_call.metering", call.metering);
    if matches!(
        call.metering,
        CallMetering::Unmetered | CallMetering::Refused
    ) {
        return;
    }
    let tokens = call.tokens;
    span.number("gen_ai.usage.input_tokens", tokens.input);
    span.number("gen_ai.usage.output_tokens", tokens.output);
    for (key, count) in [
        ("gen_ai.usage.cache_read.input_tokens", tokens.cache_read),
        (
            "gen_ai.usage.cache_creation.input_tokens",
            tokens.cache_write,
        ),
        ("gen_ai.usage.reasoning.output_tokens", tokens.reasoning),
    ] {
        if count > 0 {
            span.number(key, count);
        }
    }
    if let Some(cost) = call.cost {
        span.add(
            "prism.model_call.cost_usd",
            Value::DoubleValue(cost.dollars()),
        );
    }
}

#[cfg(test)]
mod tests {
    use prism_types::Id;
    use serde_json::json;

    use super::*;

    fn call() -> ModelCall {
        let call = json!({
            "id": {"meter": Id(1), "number": 1}, "namespace": "default", "work": Id(2),
            "run": "s.x", "started": 1_000, "provider": "gemini", "server": "[::1]:8080",
            "operation": "chat", "model": "m", "status": 200, "is_stream": false,
            "metering": "reported", "tokens": {"input": 7, "output": 3}, "latency_us": 1_500,
            "message": "private", "bodies": {"request": "private"},
        });
        serde_json::from_value(call).unwrap()
    }

    fn value(call: &ModelCall, key: &str) -> Option<Value> {
        let span = span_of(call, None);
        let found = span.as_otlp().attributes.iter().find(|it| it.key == key);
        found?.value.clone()?.value
    }

    fn text(text: &str) -> Option<Value> {
        Some(Value::StringValue(text.to_owned()))
    }

    #[test]
    fn a_span_has_the_times_and_usage_of_its_record_and_no_bodies() {
        let (call, parent) = (call(), TraceContext::derived("parent"));
        let span = span_of(&call, Some(parent));
        let span = span.as_otlp();
        assert_eq!(span.name, "chat m");
        assert_eq!(span.trace_id, parent.trace_id);
        assert_eq!(span.parent_span_id, parent.span_id);
        let times = (span.start_time_unix_nano, span.end_time_unix_nano);
        assert_eq!(times, (1_000_000_000, 1_001_500_000));
        assert!(!format!("{span:?}").contains("private"));
        assert_eq!(value(&call, "gen_ai.provider.name"), text("gcp.gemini"));
        assert_eq!(value(&call, "server.address"), text("::1"));
        let input = value(&call, "gen_ai.usage.input_tokens");
        assert_eq!(input, Some(Value::IntValue(7)));
        assert_eq!(value(&call, "prism.model_call.cost_usd"), None);
    }

    #[test]
    fn a_failed_call_has_an_error_type() {
        for (metering, status, expected) in [
            (CallMetering::Reported, Some(200), None),
            (CallMetering::Reported, Some(429), text("429")),
            (CallMetering::Refused, Some(402), text("refused")),
            (CallMetering::Estimated, Some(200), text("incomplete")),
            (CallMetering::Estimated, None, text("no_response")),
        ] {
            let mut call = call();
            (call.metering, call.status) = (metering, status);
            assert_eq!(value(&call, "error.type"), expected);
        }
    }

    #[test]
    fn an_unmetered_call_has_no_token_counts() {
        let mut call = call();
        call.metering = CallMetering::Unmetered;
        assert_eq!(value(&call, "gen_ai.usage.input_tokens"), None);
    }
}
