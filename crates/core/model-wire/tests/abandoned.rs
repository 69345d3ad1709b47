//! The estimate for a call whose reply was not read to its end.

use std::time::Duration;

use prism_model_wire::{Endpoint, ModelRequest, ReplyReader, ReplyUsage, ServerTimes};
use prism_types::model::ModelProvider::{self, Gemini, OpenAi};

const TEXT: &str = "data: {\"choices\":[{\"delta\":{\"content\":\"twelve bytes\"}}]}\n\n";
const STOP: &str = "data: {\"choices\":[{\"finish_reason\":\"stop\"}]}\n\n";

/// The input and output of a chat with `fields`, whose output began at once.
fn estimate(provider: ModelProvider, fields: &str, reply: &str, seconds: u64) -> (u64, u64) {
    let body = format!(r#"{{"model":"m",{fields}}}"#);
    let request = ModelRequest::read(&Endpoint::Chat, body.as_bytes()).unwrap();
    let mut reader = ReplyReader::new(provider);
    reader.read(reply.as_bytes());
    let times = ServerTimes {
        until_output: Duration::ZERO,
        since_report: Duration::from_secs(seconds),
    };
    match reader.abandoned_usage(&request, None, times) {
        ReplyUsage::Estimated(tokens) => (tokens.input, tokens.output),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_stream_is_charged_for_its_time_up_to_its_maximum() {
    for (fields, seconds, expected) in [
        (r#""stream":true"#, 0, 253),
        (r#""stream":true"#, 59, 15_003),
        (r#""stream":true,"n":2"#, 0, 503),
        (r#""stream":true,"max_tokens":900"#, 59, 900),
    ] {
        assert_eq!(estimate(OpenAi, fields, TEXT, seconds).1, expected);
    }
}

#[test]
fn a_stream_that_has_stopped_is_not_charged_for_waiting_if_its_counts_are_known() {
    let request = ModelRequest::read(&Endpoint::Chat, br#"{"model":"m","stream":true}"#).unwrap();
    let mut reader = ReplyReader::new(OpenAi);
    let usage = "data: {\"usage\":{\"prompt_tokens\":1,\"completion_tokens\":3}}\n\n";
    reader.read(format!("{TEXT}{STOP}{usage}").as_bytes());
    let times = ServerTimes {
        until_output: Duration::MAX,
        since_report: Duration::MAX,
    };
    let found = reader.abandoned_usage(&request, None, times);
    assert!(matches!(found, ReplyUsage::Reported(it) if it.output == 3));
}

#[test]
fn a_request_without_streaming_is_charged_its_maximum_output() {
    assert_eq!(estimate(OpenAi, r#""max_tokens":900"#, "", 0).1, 900);
    assert_eq!(estimate(OpenAi, r#""stream":false"#, "", 0).1, 128_000);
}

#[test]
fn stored_input_is_charged_unless_the_server_has_reported_it() {
    let fields = r#""stream":true,"conversation":"c""#;
    assert_eq!(estimate(OpenAi, fields, TEXT, 0).0, 20_012);
    let counts =
        "data: {\"usageMetadata\":{\"promptTokenCount\":7,\"candidatesTokenCount\":2}}\n\n";
    assert_eq!(estimate(Gemini, fields, counts, 0), (7, 252));
}
