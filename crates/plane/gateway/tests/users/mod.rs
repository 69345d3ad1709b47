//! Tests logins through a mock identity provider, and their renewal.

mod devices;
mod groups;
pub mod mock;

use std::sync::Arc;
use std::time::Duration;

use mock::{MockProvider, finish_body, start_body};
use parking_lot::Mutex;
use prism_api::Role;
use prism_gateway::GatewayConfig;
use prism_gateway::internals::stored_hash;
use prism_state::LoginKind;
use serde_json::{Value, json};

use crate::harness::{HttpResponse, Request, Server, config, without_node};

async fn send(server: &Server, token: &str, route: &str, body: Value) -> HttpResponse {
    let (method, path) = route.split_once(' ').unwrap();
    let mut request = Request::new(method, &format!("/api/v1/{path}")).token(token);
    if !body.is_null() {
        request.body = body.to_string().into_bytes();
    }
    server.send(request).await
}

struct LoginFixture {
    server: Server,
    admin: String,
    provider: Arc<Mutex<MockProvider>>,
}

impl LoginFixture {
    async fn start(config: GatewayConfig) -> Self {
        let server = without_node(config).await;
        server.connect().await;
        server.node.data.enable();
        let admin = server.token(Role::Admin).await;
        let provider = MockProvider::start("ada@example.com").await;
        let settings = provider.lock().settings();
        send(&server, &admin, "PUT oidc", settings).await.ok();
        let mapping = json!({"group": "lab", "role": "submitter", "namespaces": ["default"]});
        send(&server, &admin, "PUT oidc/groups", mapping).await.ok();
        Self {
            server,
            admin,
            provider,
        }
    }

    async fn renewing() -> Self {
        Self::start(GatewayConfig {
            login_renewal: Duration::from_millis(20),
            ..config()
        })
        .await
    }

    async fn callback(&self) -> Value {
        finish_body(
            &send(&self.server, "", "POST oidc/start", start_body())
                .await
                .ok()
                .json(),
        )
    }

    async fn finish(&self, callback: Value) -> HttpResponse {
        send(&self.server, "", "POST oidc/finish", callback).await
    }

    async fn log_in(&self) -> String {
        let response = self.finish(self.callback().await).await.ok().json();
        response["token"].as_str().unwrap().to_owned()
    }

    async fn call(&self, token: &str, route: &str) -> HttpResponse {
        send(&self.server, token, route, Value::Null).await
    }

    async fn await_caller(&self, token: &str, field: &str, value: &str) {
        self.server
            .wait_until(
                |_| async move { self.call(token, "GET caller").await.json()[field] == value },
            )
            .await;
    }
}

#[tokio::test]
async fn groups_from_userinfo_decide_the_permissions() {
    let f = LoginFixture::start(config()).await;
    let caller = f.call(&f.log_in().await, "GET caller").await.ok().json();
    assert_eq!(caller["role"], "submitter");
    assert_eq!(caller["namespaces"], json!(["default"]));
    assert_eq!(caller["allow"], json!([]));
    f.provider.lock().userinfo["groups"] = json!(["sales"]);
    f.finish(f.callback().await).await.error(403);
}

#[tokio::test]
async fn another_browsers_state_or_code_is_refused() {
    let f = LoginFixture::start(config()).await;
    for field in ["state", "code", "secret"] {
        let (mut ours, theirs) = (f.callback().await, f.callback().await);
        ours[field] = theirs[field].clone();
        f.finish(ours).await.error(401);
    }
}

#[tokio::test]
async fn invalid_id_tokens_are_refused() {
    let f = LoginFixture::start(config()).await;
    for claims in [
        json!({"nonce": "old"}),
        json!({"aud": "other"}),
        json!({"iss": "http://127.0.0.1/other"}),
        json!({"exp": 2}),
        json!({"sub": "2"}),
    ] {
        f.provider.lock().claims = claims;
        f.finish(f.callback().await).await.error(503);
    }
    f.provider.lock().claims = json!({});
    f.provider.lock().signing_key = mock::new_key();
    f.finish(f.callback().await).await.error(503);
}

#[tokio::test]
async fn ownership_survives_a_logout_and_a_new_email_address() {
    let f = LoginFixture::start(config()).await;
    let first = f.log_in().await;
    let schedule = json!({"job": "report", "command": ["x"], "schedule": {"cron": "* * * * * *"}});
    send(&f.server, &first, "PUT schedules/report", schedule)
        .await
        .ok();
    f.call(&first, "DELETE caller").await.ok();
    f.call(&first, "GET caller").await.error(401);
    f.provider.lock().userinfo["email"] = "lovelace@example.com".into();
    let second = f.log_in().await;
    f.server
        .wait_until(|control| async move { control.read(|s| s.jobs().next().is_some()).await })
        .await;
    let jobs = f.call(&second, "GET jobs?owner=lovelace@example.com").await;
    assert_ne!(jobs.ok().json()["items"], json!([]));
    let users = f.call(&f.admin, "GET users").await.ok().json();
    assert_eq!(users["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn tokens_survive_provider_failures_and_renew_afterwards() {
    let f = &LoginFixture::renewing().await;
    let token = f.log_in().await;
    for failure in [
        ("/token", 503, "invalid_grant"),
        ("/token", 401, "invalid_client"),
        ("/userinfo", 500, ""),
    ] {
        f.provider.lock().failure = Some(failure);
        let before = f.provider.lock().failures_sent;
        f.server
            .wait_until(|_| std::future::ready(f.provider.lock().failures_sent > before + 1))
            .await;
        f.call(&token, "GET caller").await.ok();
    }
    f.provider.lock().failure = None;
    f.provider.lock().userinfo["email"] = "new@example.com".into();
    f.await_caller(&token, "name", "new@example.com").await;
}

#[tokio::test]
async fn a_refused_renewal_revokes_the_token() {
    let f = LoginFixture::renewing().await;
    let token = f.log_in().await;
    f.provider.lock().failure = Some(("/token", 400, "invalid_grant"));
    f.await_caller(&token, "reason", "unauthenticated").await;
}

#[tokio::test]
async fn leaving_the_group_revokes_the_token() {
    let f = LoginFixture::renewing().await;
    let token = f.log_in().await;
    f.provider.lock().userinfo["groups"] = json!([]);
    f.await_caller(&token, "reason", "unauthenticated").await;
}

#[tokio::test]
async fn an_update_keeps_the_client_secret_and_never_returns_it() {
    let f = LoginFixture::start(config()).await;
    let mut settings = f.provider.lock().settings();
    settings["client_secret"] = Value::Null;
    send(&f.server, &f.admin, "PUT oidc", settings).await.ok();
    f.log_in().await;
    assert!(
        !f.call(&f.admin, "GET oidc")
            .await
            .ok()
            .text()
            .contains("hunter2")
    );
}

#[tokio::test]
async fn an_administrator_cannot_gain_rights_through_a_mapping() {
    let f = LoginFixture::start(config()).await;
    let mut mapping = json!({"group": "lab", "role": "admin"});
    send(&f.server, &f.admin, "PUT oidc/groups", mapping.clone())
        .await
        .ok();
    mapping["allow"] = json!(["routes"]);
    send(&f.server, &f.log_in().await, "PUT oidc/groups", mapping)
        .await
        .error(403);
}

#[tokio::test]
async fn a_code_that_another_port_received_is_refused() {
    let f = LoginFixture::start(config()).await;
    let mut callback = f.callback().await;
    callback["redirect_uri"] = "http://127.0.0.1:8080/ui/login/callback".into();
    f.finish(callback).await.error(400);
}

#[test]
fn sessions_from_earlier_releases_no_longer_match_but_links_do() {
    assert_ne!(stored_hash(LoginKind::Session, [1; 32]), [1; 32]);
    assert_eq!(stored_hash(LoginKind::Link, [1; 32]), [1; 32]);
}
