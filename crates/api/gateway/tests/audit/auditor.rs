//! An administrator's client that compares the audit log before and after each request.

use std::cell::RefCell;
use std::sync::Arc;

use prism_api::{Op, Role, Route};
use prism_gateway::GatewayConfig;
use prism_gateway_kit::{HttpResponse, Request, Server, config, with_store};
use prism_store_kit::FakeStore;
use serde_json::Value;

/// Scenarios send this as confidential data, so no event may contain it.
pub const SECRET: &str = "hunter2";

pub struct Auditor {
    pub server: Server,
    store: Arc<FakeStore>,
    token: String,
    checked: RefCell<Vec<Op>>,
}

impl Auditor {
    pub async fn start() -> Self {
        Self::with_node(config()).await
    }

    pub async fn with_node(config: GatewayConfig) -> Self {
        let auditor = Self::without_node(config).await;
        auditor.server.connect().await;
        auditor.server.node.data.enable();
        auditor
    }

    pub async fn without_node(config: GatewayConfig) -> Self {
        let store = Arc::new(FakeStore::default());
        let server = with_store(config, store.clone()).await;
        let token = server.token(Role::Admin).await;
        Self {
            server,
            store,
            token,
            checked: RefCell::default(),
        }
    }

    pub async fn get(&self, path: &str) -> Value {
        let request = Request::get(&format!("/api/v1/{path}")).token(&self.token);
        self.server.send(request).await.ok().json()
    }

    /// `target` has the path parameters, separated by spaces, and then an optional `?query`.
    fn request(&self, op: Op, target: &str, body: &[u8]) -> Request {
        let route = Route::of(op);
        let (params, query) = target.split_at(target.find('?').unwrap_or(target.len()));
        let mut params = params.split(' ');
        let parts = route.path.split('/').map(|part| {
            if part.starts_with('{') {
                params.next().unwrap()
            } else {
                part
            }
        });
        let path = Vec::from_iter(parts).join("/") + query;
        let mut request = Request::new(route.method.as_str(), &path).token(&self.token);
        request.body = body.to_vec();
        request
    }

    /// Expects success, and audit events as the route's policy declares.
    pub async fn check(&self, op: Op, target: &str, body: &str) -> HttpResponse {
        self.check_request(op, self.request(op, target, body.as_bytes()))
            .await
    }

    pub async fn check_request(&self, op: Op, request: Request) -> HttpResponse {
        let (answer, events) = self.send(op, request).await;
        assert_policy(op, &events);
        answer
    }

    /// A restore ends the leader's term, so its event is read from a restarted server.
    pub async fn check_restore(&mut self, backup: &[u8]) {
        let (op, before) = (Op::ClusterRestore, self.events().await);
        self.server.send(self.request(op, "", backup)).await.ok();
        self.server.stop.cancel();
        self.server = with_store(config(), self.store.clone()).await;
        assert_policy(op, &self.new_events(op, &before).await);
    }

    /// Returns the response and the new audit events.
    async fn send(&self, op: Op, request: Request) -> (HttpResponse, Vec<Value>) {
        let before = self.events().await;
        let answer = self.server.send(request).await;
        assert!(answer.status < 300, "{op:?}: {}", answer.text());
        if matches!(op, Op::StackPush | Op::AppPush | Op::AppDeployStart) {
            // These deploy after the response.
            let before = &before;
            self.server
                .wait_until(|_| async move { !self.new_events(op, before).await.is_empty() })
                .await;
        }
        (answer, self.new_events(op, &before).await)
    }

    async fn new_events(&self, op: Op, before: &[Value]) -> Vec<Value> {
        self.checked.borrow_mut().push(op);
        let mut events = self.events().await;
        // A deploy from Git starts a build, which has its own event.
        let is_own = |event: &Value| op == Op::BuildCreate || event["kind"] != "audit.build_create";
        events.retain(|event| !before.contains(event) && is_own(event));
        events
    }

    pub async fn events(&self) -> Vec<Value> {
        let page = self.get("events?kind=audit&limit=1000").await;
        page["items"].as_array().unwrap().clone()
    }

    pub async fn assert_not_logged(&self, secret: &str) {
        let log = Value::from(self.events().await).to_string();
        assert!(!log.contains(secret), "{log}");
    }

    /// Verifies the whole log, and returns the operations that were checked.
    pub async fn finish(&self) -> Vec<Op> {
        self.assert_not_logged(SECRET).await;
        let check = self.get("events/verify").await;
        assert_eq!(check["ok"], true, "{check}");
        assert_eq!(check["events"], self.events().await.len());
        self.checked.take()
    }
}

fn assert_policy(op: Op, events: &[Value]) {
    assert_eq!(
        events.is_empty(),
        Route::of(op).policy.unaudited,
        "{op:?}: {events:?}"
    );
    for event in events {
        let field = |name: &str| event["audit"][name].as_str().unwrap();
        assert_eq!(field("op").replace('_', ""), op.name().to_lowercase());
        assert_eq!(event["kind"], format!("audit.{}", field("op")));
        assert_eq!(field("actor"), "a test's Admin", "{event}");
        assert_eq!(field("outcome"), "applied", "{event}");
        assert!(field("from").starts_with("127.0.0.1:"), "{event}");
        assert!(!field("request_id").is_empty(), "{event}");
    }
}

pub fn id_of(answer: HttpResponse) -> String {
    answer.json()["id"].as_str().unwrap().to_owned()
}
