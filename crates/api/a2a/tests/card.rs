//! The agent card.

use axum::http::{Request, request};
use prism_types::Reason;
use serde_json::{Value, json};

use crate::scripted_api::{ScriptedApi, json_of, ok, refusal, type_card, with};

fn get(prefix: &str) -> request::Builder {
    Request::get(format!(
        "{prefix}/a2a/team/desk/.well-known/agent-card.json"
    ))
    .header("host", "node:4200")
}

async fn advertised_url(public_url: Option<&str>, head: request::Builder) -> Value {
    let mut api = ScriptedApi::new([ok(type_card(json!({})))]);
    api.public_url = public_url.map(str::to_owned);
    json_of(api.serve(head, "").await).await["supportedInterfaces"][0]["url"].take()
}

#[tokio::test]
async fn the_url_is_the_one_that_the_caller_reached() {
    assert_eq!(
        advertised_url(None, get("")).await,
        "http://node:4200/a2a/team/desk"
    );
    let proxied = get("")
        .header("x-forwarded-host", "agents.example, inner")
        .header("x-forwarded-proto", "https")
        .header("x-forwarded-prefix", "/prism/");
    assert_eq!(
        advertised_url(None, proxied).await,
        "https://agents.example/prism/a2a/team/desk"
    );
}

#[tokio::test]
async fn the_public_url_overrides_the_request() {
    for prefix in ["", "/prism"] {
        let url = advertised_url(Some("https://agents.example/prism/"), get(prefix)).await;
        assert_eq!(url, "https://agents.example/prism/a2a/team/desk");
    }
}

#[tokio::test]
async fn the_card_advertises_only_what_works() {
    let methods = json!({
        "add": {"input": {"type": "object", "description": "Add two numbers."}},
        "chat": {"input": {"type": "string"}},
    });
    let card = with(
        type_card(json!({"files": ["image/*"]})),
        json!({"methods": methods}),
    );
    let api = ScriptedApi::new([ok(card)]);
    let card = json_of(api.serve(get(""), "").await).await;

    assert_eq!(
        api.requests()[0].0,
        "/api/v1/agent-types/desk/card?namespace=team"
    );
    let interface = json!({"url": "http://node:4200/a2a/team/desk", "protocolBinding": "JSONRPC", "protocolVersion": "1.0"});
    assert_eq!(card["supportedInterfaces"], json!([interface]));
    assert_eq!(card["capabilities"]["pushNotifications"], false);
    let extensions = &card["capabilities"]["extensions"];
    assert_eq!(
        extensions[0]["uri"],
        "urn:prism:a2a:extension:idempotent-messages:v1"
    );
    assert_eq!(extensions[1]["params"], methods);
    assert_eq!(
        card["defaultInputModes"],
        json!(["text/plain", "application/json", "image/*"])
    );
    assert_eq!(card["skills"][0]["description"], "Add two numbers.");
    assert_eq!(card["skills"][0]["inputModes"], json!(["application/json"]));
    assert_eq!(card["skills"][1]["inputModes"], json!(["text/plain"]));
}

#[tokio::test]
async fn an_unchanged_card_is_not_sent_again() {
    let api = ScriptedApi::new(
        [json!({}), json!({}), json!({"files": ["image/png"]})]
            .map(type_card)
            .map(ok),
    );
    let tag = api.serve(get(""), "").await.headers()["etag"].clone();
    for status in [304, 200] {
        let response = api.serve(get("").header("if-none-match", &tag), "").await;
        assert_eq!(response.status(), status);
    }
}

#[tokio::test]
async fn a_type_that_is_not_served_has_no_card() {
    let api = ScriptedApi::new([refusal(Reason::NotFound)]);
    assert_eq!(api.serve(get(""), "").await.status(), 404);
}
