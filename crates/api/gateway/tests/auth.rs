//! Tests authorisation for every route and role, with cases generated from the route table.

use prism_api::{Access, ROUTES, Role};
use prism_gateway_kit::{Request, config, without_node};
use prism_state::{AccessCommand, Command};

/// Fills a route template with IDs that do not exist.
fn target(path: &str) -> String {
    path.replace("{id}", "nothing-here")
        .replace("{exec}", "nothing")
}

#[tokio::test]
async fn a_server_without_tokens_rejects_requests_with_a_setup_hint() {
    let server = without_node(config()).await;
    for route in ROUTES {
        let response = server
            .send(Request::new(route.method.as_str(), &target(route.path)))
            .await;
        match route.access {
            Access::Open
                if matches!(route.op, prism_api::Op::StackPush | prism_api::Op::AppPush) =>
            {
                drop(response.error(401))
            }
            Access::Open if route.op == prism_api::Op::AgentTypeCardGet => {
                drop(response.error(404))
            }
            Access::Open if route.is_mutating() => drop(response.error(400)),
            Access::Open => assert!(response.status < 300, "{}", route.path),
            Access::Token(_) => {
                let error = response.error(503);
                assert_eq!(error["reason"], "unauthenticated", "{}", route.path);
                assert!(error["message"].as_str().unwrap().contains("prismd dev"));
            }
        }
    }
}

#[tokio::test]
async fn invalid_tokens_are_rejected() {
    let server = without_node(config()).await;
    let valid = server.token(Role::Admin).await;
    let flipped = {
        let mut text = valid.clone().into_bytes();
        let last = text.last_mut().unwrap();
        *last = if *last == b'0' { b'1' } else { b'0' };
        String::from_utf8(text).unwrap()
    };
    let other = format!("pt_{}_{}", "0".repeat(26), "0".repeat(64));
    let cluster = || Request::get("/api/v1/cluster");
    server.send(cluster().token(&valid)).await.ok();
    for bad in [
        flipped.as_str(),
        &other,
        &valid[..valid.len() - 1],
        "",
        "pt_",
        "x y z",
        &valid.to_uppercase(),
    ] {
        server.send(cluster().token(bad)).await.error(401);
    }
    for header in ["Basic YTpi", "Bearer", &valid, "bearer\tx"] {
        server
            .send(cluster().header("authorization", header))
            .await
            .error(401);
    }
    let lower = format!("bearer {valid}");
    server
        .send(cluster().header("authorization", &lower))
        .await
        .ok();
}

#[tokio::test]
async fn tokens_are_created_shown_once_listed_and_revoked() {
    let server = without_node(config()).await;
    let admin = server.token(Role::Admin).await;
    let create = Request::post(
        "/api/v1/tokens",
        r#"{"name": "ci", "role": "submitter", "expires_in": "1h"}"#,
    )
    .token(&admin)
    .header("idempotency-key", "make-ci");
    let created = server.send(create.clone()).await.ok();
    assert_eq!(created.status, 201);
    let created = created.json();
    let token = created["token"].as_str().unwrap().to_owned();
    server
        .send(Request::get("/api/v1/jobs").token(&token))
        .await
        .ok();
    let retried = server.send(create).await.ok().json();
    assert_eq!(
        (&retried["id"], &retried["token"]),
        (&created["id"], &serde_json::Value::Null)
    );
    let list = server
        .send(Request::get("/api/v1/tokens").token(&admin))
        .await
        .ok();
    assert!(!list.text().contains(&token[30..]));
    assert_eq!(list.json()["items"].as_array().unwrap().len(), 2);
    let path = format!("/api/v1/tokens/{}", created["id"].as_str().unwrap());
    let revoked = server
        .send(Request::new("DELETE", &path).token(&admin))
        .await
        .ok();
    assert_eq!(revoked.status, 204);
    server
        .send(Request::get("/api/v1/jobs").token(&token))
        .await
        .error(401);
}

#[tokio::test]
async fn an_expired_token_is_refused() {
    let server = without_node(config()).await;
    let admin = server.token(Role::Admin).await;
    let (ms, entropy) = server.control.new_id_parts();
    let id = prism_types::TokenId::new(ms, entropy);
    let token = prism_gateway::new_token(id, [9; 32]);
    let command = Command::Access(AccessCommand::CreateToken {
        id,
        name: "short".to_owned(),
        role: prism_state::Role::Admin,
        scope: Box::default(),
        by: None,
        hash: token.hash,
        expires: Some(server.control.now().after(prism_types::Millis(1))),
        rights: prism_types::Rights::NONE,
    });
    server.control.propose(command, None).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    let error = server
        .send(Request::get("/api/v1/jobs").token(&token.text))
        .await
        .error(401);
    assert!(error["message"].as_str().unwrap().contains("token"));
    server
        .send(Request::get("/api/v1/jobs").token(&admin))
        .await
        .ok();
}
