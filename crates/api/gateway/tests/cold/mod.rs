//! Tests that responses do not depend on whether jobs and agents are resident or cold.

mod costs;
mod responses;

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server};
use prism_state::{ColdCommand, Command, CoolingPolicy, State};
use serde_json::{Value, json};

/// An API client with one token.
struct TokenClient<'a> {
    server: &'a Server,
    token: String,
    token_id: String,
}

impl<'a> TokenClient<'a> {
    async fn new(server: &'a Server, role: Role) -> Self {
        let (id, token) = server.scoped_token(role, Default::default()).await;
        Self {
            server,
            token,
            token_id: id.to_string(),
        }
    }

    async fn send(&self, request: Request) -> HttpResponse {
        let response = self.server.send(request.token(&self.token)).await;
        // IDs of the same millisecond have no order, and lists follow the order of IDs.
        let id_time = || self.server.control.new_id_parts().0;
        let last = id_time();
        while id_time() == last {
            tokio::task::yield_now().await;
        }
        response
    }

    async fn get(&self, path: &str) -> HttpResponse {
        self.send(Request::get(&format!("/api/v1/{path}"))).await
    }

    async fn post(&self, path: &str, body: Value) {
        let request = Request::post(&format!("/api/v1/{path}"), body.to_string());
        self.send(request).await.ok();
    }

    /// Submits a job. The fake node fails every seventh task.
    async fn submit(&self, name: &str, mut spec: Value) {
        spec["job"] = json!(name);
        spec["command"] = json!(["x"]);
        self.post("jobs", spec).await;
    }

    /// Creates an external agent that has no run.
    async fn create(&self, name: &str, labels: Value) {
        let spec = json!({"agent": name, "external": true, "labels": labels});
        let request = Request::put(&format!("/api/v1/agents/{name}"), spec.to_string());
        self.send(request).await.ok();
    }

    async fn create_paused(&self, name: &str, labels: Value) {
        self.create(name, labels).await;
        self.post(&format!("agents/{name}/pause"), json!({})).await;
    }

    async fn revoke(&self, other: &Self) {
        let target = format!("/api/v1/tokens/{}", other.token_id);
        assert_eq!(self.send(Request::new("DELETE", &target)).await.status, 204);
    }

    /// The names in a list, which is read in pages of `limit`.
    async fn names(&self, query: &str, limit: usize) -> Vec<String> {
        let (mut names, mut cursor) = (Vec::new(), String::new());
        for _ in 0..100 {
            let path = format!("{query}&limit={limit}&cursor={cursor}");
            let page = self.get(&path).await.ok().json();
            let items = page["items"].as_array().unwrap().iter();
            names.extend(items.map(|it| it["name"].as_str().unwrap().to_owned()));
            match page["next"].as_str() {
                Some(next) => cursor = next.to_owned(),
                None => return names,
            }
        }
        panic!("{query} has no last page");
    }
}

async fn wait_for_jobs(server: &Server) {
    let is_idle = |s: &State| s.active_jobs().next().is_none();
    server
        .wait_until(|control| async move { control.read(is_idle).await })
        .await;
}

/// Cools every job and agent.
async fn cool_all(server: &Server) {
    let is_cold = |s: &State| s.resident_jobs().count() + s.agents().resident().len() == 0;
    let cool = |control: prism_control::Control| async move {
        let command = Command::Cold(ColdCommand::Cool(CoolingPolicy::IMMEDIATE));
        control.propose(command, None).await.unwrap();
        control.read(is_cold).await
    };
    server.wait_until(cool).await;
}
