//! The usage in replies, whatever their chunks and line ends are.

use prism_model_wire::{Endpoint, ModelRequest, ReplyReader, ReplyUsage};
use prism_types::model::ModelProvider::{self, Anthropic, Gemini, OpenAi};
use prism_types::model::TokenCounts;

const ROLE: &str =
    r#"{"model":"m-1","choices":[{"delta":{"role":"assistant","content":""}}],"usage":null}"#;
const TEXT: &str = r#"{"choices":[{"delta":{"content":"é \"usage\":{\"prompt_tokens\":9} \\"}}]}"#;
const STOP: &str = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#;
const USAGE: &str = r#"{"choices":[],"usage":{"prompt_tokens":100,"completion_tokens":20,"total_tokens":120,"prompt_tokens_details":{"cached_tokens":30,"cache_write_tokens":10},"completion_tokens_details":{"reasoning_tokens":5}}}"#;
const RESPONSE: &str = r#"{"model":"m-1","error":null,"output":[{"usage":{"input_tokens":9}}],"usage":{"input_tokens":100,"input_tokens_details":{"cached_tokens":30,"cache_write_tokens":10},"output_tokens":20,"output_tokens_details":{"reasoning_tokens":5}}}"#;
const START: &str = r#"{"type":"message_start","message":{"model":"m-1","usage":{"input_tokens":60,"cache_read_input_tokens":30,"cache_creation_input_tokens":10,"output_tokens":1}}}"#;
const BLOCK: &str =
    r#"{"type":"content_block_delta","delta":{"type":"text_delta","text":"twelve bytes"}}"#;
const DELTA: &str = r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"input_tokens":0,"output_tokens":20,"output_tokens_details":{"thinking_tokens":5}}}"#;
const FIRST: &str = r#"{"modelVersion":"m-1","candidates":[{"content":{"parts":[{"text":"a"}]}}],"usageMetadata":{"promptTokenCount":90,"totalTokenCount":90}}"#;
const LAST: &str = r#"{"modelVersion":"m-1","candidates":[{"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":90,"toolUsePromptTokenCount":10,"cachedContentTokenCount":30,"candidatesTokenCount":15,"thoughtsTokenCount":5,"totalTokenCount":120}}"#;
const TOKENS: TokenCounts = TokenCounts {
    input: 100,
    cache_read: 30,
    cache_write: 10,
    cache_write_hour: 0,
    output: 20,
    reasoning: 5,
};

fn events(data: &[&str]) -> String {
    String::from_iter(
        data.iter()
            .map(|it| format!("event: e\n: comment\ndata: {it}\n\n")),
    )
}

fn tokens(input: u64, output: u64) -> TokenCounts {
    TokenCounts {
        input,
        output,
        ..TokenCounts::default()
    }
}

/// A request whose input is estimated at 4 tokens.
fn request() -> ModelRequest {
    ModelRequest::read(&Endpoint::Chat, br#"{"model":"m"}"#).unwrap()
}

fn read(provider: ModelProvider, body: &str) -> ReplyReader {
    let mut reader = ReplyReader::new(provider);
    assert_eq!(reader.read(body.as_bytes()), body.as_bytes());
    reader
}

fn usage(provider: ModelProvider, body: &str, is_whole: bool) -> ReplyUsage {
    read(provider, body).usage(&request(), is_whole)
}

/// Reads `body` in chunks whose sizes derive from `seed`, and returns what the client gets.
fn read_in_chunks(reader: &mut ReplyReader, body: &str, mut seed: u64) -> String {
    let (mut rest, mut passed, largest) = (body.as_bytes(), Vec::new(), 1 << (seed % 10));
    while !rest.is_empty() {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let len = rest.len().min(1 + (seed >> 33) as usize % largest);
        passed.extend_from_slice(&reader.read(&rest[..len]));
        rest = &rest[len..];
    }
    passed.extend(reader.flush());
    String::from_utf8(passed).unwrap()
}

#[test]
fn all_formats_give_the_same_counts_with_any_chunks_and_line_ends() {
    let completed = format!(r#"{{"type":"response.completed","response":{RESPONSE}}}"#);
    let gemini = TokenCounts {
        cache_write: 0,
        ..TOKENS
    };
    let samples = [
        (OpenAi, events(&[ROLE, TEXT, STOP, USAGE, "[DONE]"]), TOKENS),
        (OpenAi, format!("\u{feff}\n {RESPONSE}"), TOKENS),
        (
            OpenAi,
            events(&[&completed.replace(",\"usage", ",\ndata:\"usage")]),
            TOKENS,
        ),
        (
            Anthropic,
            events(&[START, BLOCK, DELTA, r#"{"type":"message_stop"}"#]),
            TOKENS,
        ),
        (Gemini, LAST.to_owned(), gemini),
        (Gemini, events(&[FIRST, LAST]), gemini),
        (Gemini, format!("[{FIRST}\n,\n{LAST}]"), gemini),
    ];
    for (provider, body, expected) in samples {
        for (seed, line_end) in (0..120).zip(["\n", "\r\n", "\r"].iter().cycle()) {
            let (body, mut reader) = (body.replace('\n', line_end), ReplyReader::new(provider));
            assert_eq!(read_in_chunks(&mut reader, &body, seed), body);
            let found = (reader.usage(&request(), true), reader.model());
            assert_eq!(
                found,
                (ReplyUsage::Reported(expected), Some("m-1")),
                "{seed}: {body}"
            );
        }
    }
}

#[test]
fn only_the_usage_event_is_hidden_with_any_chunks_and_line_ends() {
    let long = TEXT.replace('é', &"x".repeat(9_000));
    let stop_with_usage = USAGE.replace("[]", r#"[{"finish_reason":"stop"}]"#);
    let body = events(&[ROLE, &long, &stop_with_usage, USAGE, "[DONE]"]);
    let expected = events(&[ROLE, &long, &stop_with_usage, "[DONE]"]);
    for (seed, line_end) in (0..60).zip(["\n", "\r\n", "\r"].iter().cycle()) {
        let mut reader = ReplyReader::new(OpenAi);
        reader.hide_usage_event();
        let passed = read_in_chunks(&mut reader, &body.replace('\n', line_end), seed);
        assert!(passed == expected.replace('\n', line_end), "{seed}");
        assert_eq!(reader.reported(), Some(TOKENS));
    }
}

#[test]
fn hiding_usage_delays_no_whole_event_and_little_of_an_endless_one() {
    let mut reader = ReplyReader::new(OpenAi);
    reader.hide_usage_event();
    let event = events(&[TEXT]);
    assert_eq!(reader.read(event.as_bytes()), event.as_bytes());
    let endless = format!("data: {{\"a\":\"{}", "x".repeat(10_000));
    assert_eq!(reader.read(endless.as_bytes()), endless.as_bytes());
}

#[test]
fn endless_input_leaves_the_reader_small() {
    for start in ["{\"", "{\"a\":\"", "data: ", "{\"a\":", "x"] {
        for filler in ["x", "[", "{\"key\":", "1,", "\\n"] {
            let mut reader = ReplyReader::new(OpenAi);
            reader.hide_usage_event();
            reader.read(format!("{start}{}", filler.repeat(50_000)).as_bytes());
            assert!(format!("{reader:?}").len() < 5_000, "{start}{filler}");
        }
    }
}

#[test]
fn repeated_usage_replaces_the_earlier() {
    let early = r#"{"usage":{"prompt_tokens":150,"completion_tokens":1}}"#;
    let body = events(&[early, TEXT, USAGE, USAGE]);
    assert_eq!(usage(OpenAi, &body, true), ReplyUsage::Reported(TOKENS));
}

#[test]
fn usage_is_found_after_large_embeddings() {
    let vector = "-0.0123456,".repeat(300_000);
    let body = format!(r#"{{"data":[{{"embedding":[{vector}0]}}],"usage":{{"total_tokens":8}}}}"#);
    assert_eq!(
        usage(OpenAi, &body, true),
        ReplyUsage::Reported(tokens(8, 0))
    );
}

#[test]
fn reasoning_that_only_the_total_has_is_output() {
    let body = r#"{"usage":{"prompt_tokens":10,"completion_tokens":2,"total_tokens":50}}"#;
    assert_eq!(
        usage(OpenAi, body, true),
        ReplyUsage::Reported(tokens(10, 40))
    );
}

#[test]
fn cache_writes_for_an_hour_are_counted_apart() {
    let body = r#"{"usage":{"input_tokens":1,"cache_creation_input_tokens":9,"cache_creation":{"ephemeral_1h_input_tokens":4}}}"#;
    let found = read(Anthropic, body).reported().unwrap();
    assert_eq!(
        (found.input, found.cache_write, found.cache_write_hour),
        (10, 9, 4)
    );
}

#[test]
fn counts_of_zero_are_replaced_by_an_estimate() {
    let body = r#"{"choices":[{"message":{"content":"12345678"}}],"usage":{"prompt_tokens":0,"completion_tokens":0}}"#;
    let expected = ReplyUsage::Estimated(tokens(4, 2));
    assert_eq!(usage(OpenAi, body, true), expected);
}

#[test]
fn a_compaction_is_added_once() {
    let event = r#"{"usage":{"input_tokens":10,"output_tokens":2,"iterations":[{"input_tokens":500,"output_tokens":50,"type":"compaction"},{"type":"message","input_tokens":10,"output_tokens":2}]}}"#;
    let body = events(&[event, event]);
    assert_eq!(
        usage(Anthropic, &body, true),
        ReplyUsage::Reported(tokens(510, 52))
    );
}

#[test]
fn a_whole_reply_without_the_requested_models_usage_is_unmetered() {
    for body in [
        "",
        "<html>a proxy's page</html>",
        r#"{"choices":[{"message":{"content":"a"}}]}"#,
        r#"{"usage":{"prompt_tokens":1"#,
        r#"{"usage":{"prompt_tokens":-1,"completion_tokens":"many"}}"#,
        r#"{"usage/prompt_tokens":1}"#,
        r#"{"usage":{"input_tokens":1,"iterations":[{"type":"fallback_message"}]}}"#,
        &events(&["not JSON"]),
        &events(&[ROLE, TEXT, STOP, "[DONE]"]),
    ] {
        assert!(
            matches!(usage(OpenAi, body, true), ReplyUsage::Unmetered(_)),
            "{body}"
        );
    }
}

#[test]
fn an_interrupted_stream_is_estimated_from_what_was_seen() {
    let cached = TokenCounts {
        output: 7,
        reasoning: 0,
        ..TOKENS
    };
    for (provider, body, expected) in [
        (OpenAi, String::new(), tokens(4, 0)),
        (OpenAi, events(&[r#"{"delta":"a"}"#; 3]), tokens(4, 3)),
        (Anthropic, events(&[START, BLOCK, BLOCK]), cached),
        (Gemini, events(&[FIRST]), tokens(90, 1)),
    ] {
        assert_eq!(
            usage(provider, &body, false),
            ReplyUsage::Estimated(expected),
            "{body}"
        );
    }
}

#[test]
fn a_stream_that_fails_or_is_cut_off_in_order_is_estimated() {
    let error = r#"{"type":"error","error":{"type":"overloaded_error","message":"a prompt"}}"#;
    for body in [events(&[START, BLOCK, error]), events(&[START, BLOCK])] {
        assert!(matches!(
            usage(Anthropic, &body, true),
            ReplyUsage::Estimated(_)
        ));
    }
    assert_eq!(read(Anthropic, error).error(), Some("overloaded_error"));
}

#[test]
fn usage_before_an_interruption_counts_as_reported() {
    let body = events(&[TEXT, USAGE]);
    assert_eq!(usage(OpenAi, &body, false), ReplyUsage::Reported(TOKENS));
}

#[test]
fn gemini_embeddings_without_usage_are_estimated() {
    let body =
        br#"{"requests":[{"model":"models/e","content":{"parts":[{"text":"twelve bytes"}]}}]}"#;
    let request = ModelRequest::read(&Endpoint::EmbedContent("e".into()), body).unwrap();
    let reader = read(Gemini, r#"{"embeddings":[{"values":[0.5]}]}"#);
    assert_eq!(
        reader.usage(&request, true),
        ReplyUsage::Estimated(tokens(3, 0))
    );
}

#[test]
fn the_first_output_is_content_and_not_a_role_or_an_announcement() {
    assert!(!read(OpenAi, &events(&[ROLE])).has_output());
    assert!(!read(Anthropic, &events(&[START])).has_output());
    let tool = r#"{"choices":[{"delta":{"tool_calls":[{"function":{"name":"f"}}]}}]}"#;
    for event in [TEXT, tool, BLOCK, FIRST] {
        assert!(read(OpenAi, &events(&[event])).has_output(), "{event}");
    }
}

#[test]
fn a_stream_is_finished_at_its_last_event() {
    assert!(!read(OpenAi, &events(&[TEXT, USAGE])).is_finished());
    assert!(read(OpenAi, &events(&[TEXT, USAGE, "[DONE]"])).is_finished());
}
