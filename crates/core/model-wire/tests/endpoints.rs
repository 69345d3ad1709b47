//! Which requests are metered, and which get the key.

use prism_model_wire::{Endpoint, RequestError, Target, without_key};
use prism_types::model::ModelProvider::{self, Anthropic, Gemini, OpenAi};

fn target(provider: ModelProvider, request: &str) -> Result<Target, RequestError> {
    let (method, path) = request.split_once(' ').unwrap();
    let base = if provider == OpenAi { "/v1" } else { "" };
    Target::of(provider, base, method, path)
}

#[test]
fn the_stock_clients_endpoints_are_metered() {
    let generate = || Endpoint::GenerateContent("g".into());
    for (provider, path, expected) in [
        (OpenAi, "/v1/chat/completions", Endpoint::Chat),
        (OpenAi, "/v1/chat/completions/", Endpoint::Chat),
        (OpenAi, "/v1/completions", Endpoint::Completions),
        (OpenAi, "/v1/responses", Endpoint::Responses),
        (OpenAi, "/v1/responses/compact", Endpoint::Responses),
        (OpenAi, "/v1/embeddings", Endpoint::Embeddings),
        (Anthropic, "/v1/messages?beta=true", Endpoint::Messages),
        (Gemini, "/v1beta/models/g:generateContent", generate()),
        (Gemini, "/v1/models/g%3AstreamGenerateContent", generate()),
        (
            Gemini,
            "/v1beta/models/g:streamGenerateContent?alt=sse",
            generate(),
        ),
        (
            Gemini,
            "/v1beta/models/g:batchEmbedContents",
            Endpoint::EmbedContent("g".into()),
        ),
    ] {
        let target = target(provider, &format!("POST {path}")).unwrap();
        assert_eq!(
            (target.endpoint, target.gets_key),
            (expected, true),
            "{path}"
        );
    }
}

#[test]
fn listing_models_and_counting_tokens_are_free() {
    for (provider, request) in [
        (OpenAi, "GET /v1/models"),
        (OpenAi, "GET /v1/models/org%2Fmodel:7b"),
        (OpenAi, "POST /v1/responses/input_tokens"),
        (Anthropic, "POST /v1/messages/count_tokens"),
        (Gemini, "GET /v1beta/models/g"),
        (Gemini, "POST /v1beta/models/g:countTokens"),
    ] {
        let target = target(provider, request).unwrap();
        assert_eq!(
            (target.endpoint, target.gets_key),
            (Endpoint::Free, true),
            "{request}"
        );
    }
}

#[test]
fn other_endpoints_are_not_meterable() {
    for (provider, request) in [
        (OpenAi, "POST /v1/batches"),
        (OpenAi, "POST /v1/images/generations"),
        (OpenAi, "DELETE /v1/models/tuned"),
        (OpenAi, "post /v1/chat/completions"),
        (Anthropic, "POST /v1/messages/batches"),
        (Gemini, "POST /v1beta/models/g:batchGenerateContent"),
        (Gemini, "GET /v1beta/models/g:generateContent"),
        (Gemini, "POST /v1beta/models/g:generateContent?$fields=a"),
    ] {
        assert_eq!(
            target(provider, request).unwrap().endpoint,
            Endpoint::Other,
            "{request}"
        );
    }
}

#[test]
fn a_path_outside_the_api_gets_no_key() {
    for (provider, request, expected) in [
        (OpenAi, "GET /health", Endpoint::Free),
        (OpenAi, "POST /completion", Endpoint::Other),
        (OpenAi, "POST /v1x/chat/completions", Endpoint::Other),
        (Anthropic, "POST /api/oauth/create_api_key", Endpoint::Other),
    ] {
        let target = target(provider, request).unwrap();
        assert_eq!(
            (target.endpoint, target.gets_key),
            (expected, false),
            "{request}"
        );
    }
}

#[test]
fn a_path_that_a_server_could_resolve_elsewhere_is_refused() {
    for path in [
        "../x",
        "%2e%2E/x",
        "..%2fx",
        "%252e%252e/x",
        "..;/x",
        "a\\b",
        "/x",
        "./x",
        "%00",
    ] {
        let request = format!("GET /v1/models/{path}");
        assert_eq!(target(OpenAi, &request), Err(RequestError::Path), "{path}");
    }
}

#[test]
fn administration_and_new_credentials_are_refused() {
    for (provider, request) in [
        (OpenAi, "POST /v1/organization/admin_api_keys"),
        (OpenAi, "GET /v1/%4Frganization/users"),
        (OpenAi, "POST /v1/projects/p/roles"),
        (OpenAi, "POST /v1/realtime/client_secrets"),
        (OpenAi, "POST /v1/realtime/translations/client_secrets"),
        (Anthropic, "GET /v1/organizations/api_keys"),
        (Gemini, "POST /v1alpha/auth_tokens"),
    ] {
        assert_eq!(
            target(provider, request),
            Err(RequestError::Administration),
            "{request}"
        );
    }
}

#[test]
fn a_model_in_the_query_is_refused() {
    let refused = target(OpenAi, "POST /v1/chat/completions?a=1&model=dear");
    assert_eq!(refused, Err(RequestError::Ambiguous("model")));
}

#[test]
fn only_the_key_is_removed_from_a_query() {
    assert_eq!(
        without_key("key=a&alt=sse&%6Bey=b&$key=c&keys=d"),
        "alt=sse&keys=d"
    );
}
