//! The model and bounds of requests.

use prism_model_wire::{Endpoint, ModelRequest, RequestError};
use serde_json::{Value, json};

fn read(endpoint: &Endpoint, body: &str) -> Result<ModelRequest, RequestError> {
    ModelRequest::read(endpoint, body.as_bytes())
}

fn gemini() -> Endpoint {
    Endpoint::GenerateContent("g".into())
}

#[test]
fn the_size_of_a_text_request_bounds_its_input() {
    let text = "say \"type\": \"image\" ".repeat(300_000);
    let body = json!({"messages": [{"content": text, "model": "x"}], "model": "m"}).to_string();
    let request = read(&Endpoint::Chat, &body).unwrap();
    assert_eq!(
        (&*request.model, request.bounds.input),
        ("m", Some(body.len() as u64))
    );
}

#[test]
fn media_stored_input_and_server_tools_have_no_bound() {
    for (endpoint, body) in [
        (
            Endpoint::Chat,
            r#"{"messages":[{"content":[{"type":"image_url"}]}]}"#,
        ),
        (
            Endpoint::Chat,
            r#"{"messages":[{"content":[{"\u0074ype":"\u0066ile"}]}]}"#,
        ),
        (Endpoint::Responses, r#"{"previous_response_id":"r"}"#),
        (Endpoint::Responses, r#"{"prompt":{"id":"p"}}"#),
        (
            Endpoint::Messages,
            r#"{"tools":[{"type":"web_search_20250305"}]}"#,
        ),
        (gemini(), r#"{"cachedContent":"c"}"#),
        (gemini(), r#"{"tools":[{"googleSearch":{}}]}"#),
        (
            gemini(),
            r#"{"contents":[{"parts":[{"fileData":{"fileUri":"u"}}]}]}"#,
        ),
    ] {
        assert_eq!(read(&endpoint, body).unwrap().bounds.input, None, "{body}");
    }
}

#[test]
fn output_is_bounded_only_by_a_limit_that_the_server_applies() {
    for (endpoint, body, expected) in [
        (
            Endpoint::Chat,
            r#"{"max_tokens":5,"max_completion_tokens":9,"n":3}"#,
            (Some(9), 3),
        ),
        (Endpoint::Chat, r#"{"max_tokens":null}"#, (None, 1)),
        (
            Endpoint::Chat,
            r#"{"max_tokens":5,"n_predict":-1}"#,
            (None, 1),
        ),
        (Endpoint::Chat, r#"{"max_output_tokens":5}"#, (None, 1)),
        (
            Endpoint::Responses,
            r#"{"max_output_tokens":5}"#,
            (Some(5), 1),
        ),
        (Endpoint::Messages, r#"{"max_tokens":7}"#, (Some(7), 1)),
        (
            Endpoint::Completions,
            r#"{"prompt":["a","b"],"best_of":3,"max_tokens":1}"#,
            (Some(1), 6),
        ),
        (
            Endpoint::Completions,
            r#"{"prompt":[[1,2,3],[4]]}"#,
            (None, 2),
        ),
        (Endpoint::Embeddings, r#"{"input":["a","b"]}"#, (Some(0), 1)),
        (
            gemini(),
            r#"{"generationConfig":{"maxOutputTokens":8,"candidateCount":2}}"#,
            (Some(8), 2),
        ),
        (
            gemini(),
            r#"{"generation_config":{"max_output_tokens":8}}"#,
            (Some(8), 1),
        ),
    ] {
        let bounds = read(&endpoint, body).unwrap().bounds;
        assert_eq!((bounds.output, bounds.answers), expected, "{body}");
    }
}

#[test]
fn a_request_that_parsers_could_read_differently_is_refused() {
    for (endpoint, body) in [
        (Endpoint::Chat, r#"{"model":"cheap","model":"dear"}"#),
        (Endpoint::Chat, r#"{"model":"cheap","\u006dodel":"dear"}"#),
        (Endpoint::Chat, r#"{"model":"cheap","MODEL":"dear"}"#),
        (Endpoint::Chat, r#"{"model":"cheap","model\u0000":"dear"}"#),
        (Endpoint::Chat, r#"{"model":"cheap"} {"model":"dear"}"#),
        (Endpoint::Chat, r#"{"model":["cheap"]}"#),
        (Endpoint::Chat, r#"{"model":"dear\u0000cheap"}"#),
        (Endpoint::Chat, r#"{"\u017ftream":true}"#),
        (Endpoint::Chat, r#"{"stream":"true"}"#),
        (Endpoint::Chat, r#"{"n":"100"}"#),
        (
            Endpoint::Chat,
            r#"{"stream":true,"stream_options":{"include_usage":true,"include_usage":false}}"#,
        ),
        (Endpoint::Chat, "model=dear"),
        (Endpoint::Chat, ""),
        (gemini(), r#"{"model":"models/dear"}"#),
        (
            gemini(),
            r#"{"generationConfig":{},"generation_config":{}}"#,
        ),
    ] {
        assert!(read(&endpoint, body).is_err(), "{body}");
    }
}

#[test]
fn a_long_model_name_is_refused() {
    let body = json!({"model": "m".repeat(201)}).to_string();
    assert!(matches!(
        read(&Endpoint::Chat, &body),
        Err(RequestError::Invalid("model", _))
    ));
}

#[test]
fn deep_nesting_does_not_hide_the_model() {
    let body = format!(
        r#"{{"a":{}{},"model":"m"}}"#,
        "[".repeat(100_000),
        "]".repeat(100_000)
    );
    assert_eq!(read(&Endpoint::Chat, &body).unwrap().model, "m");
}

#[test]
fn background_responses_and_routed_calls_are_not_meterable() {
    for body in [
        r#"{"model":"m","background":true}"#,
        r#"{"model":"m","models":["dear"]}"#,
    ] {
        let request = read(&Endpoint::Responses, body).unwrap();
        assert_eq!((&*request.model, request.is_meterable), ("m", false));
    }
}

#[test]
fn an_unmetered_endpoint_takes_any_body() {
    assert!(!read(&Endpoint::Other, "--boundary").unwrap().is_meterable);
}

#[test]
fn a_stream_is_made_to_report_usage_and_keeps_its_other_fields() {
    for options in [
        "",
        r#","stream_options":null"#,
        r#","stream_options":{ }"#,
        r#","stream_options":{"include_obfuscation":false}"#,
        r#","stream_options": {"include_usage" : false, "a": 1}"#,
        r#","stream_options":{"include_usage":null}"#,
    ] {
        let mut body = format!(" {{\"model\":\"m\",\"stream\":true{options} }}\n");
        let mut expected: Value = serde_json::from_str(&body).unwrap();
        expected["stream_options"]["include_usage"] = true.into();
        let edit = read(&Endpoint::Chat, &body).unwrap().usage_edit.unwrap();
        body.replace_range(edit.range, edit.text);
        assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), expected);
        assert_eq!(read(&Endpoint::Chat, &body).unwrap().usage_edit, None);
    }
}

#[test]
fn other_requests_are_not_edited() {
    for (endpoint, body) in [
        (Endpoint::Chat, r#"{"stream":false}"#),
        (Endpoint::Responses, r#"{"stream":true}"#),
        (Endpoint::Messages, r#"{"stream":true}"#),
    ] {
        assert_eq!(read(&endpoint, body).unwrap().usage_edit, None);
    }
}

#[test]
fn an_encoded_image_does_not_inflate_the_estimate() {
    let image = json!({"type": "image", "source": {"data": "A".repeat(1 << 20)}});
    let body = json!({"messages": [{"content": [image]}]}).to_string();
    assert!(read(&Endpoint::Messages, &body).unwrap().estimated_input < 100);
}
