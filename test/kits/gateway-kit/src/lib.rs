//! A real gateway and control plane with an in-memory store and a fake node. Requests use raw
//! sockets so that tests control the exact bytes.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

pub mod backups;
pub mod data;
mod facets;
pub mod http;
pub mod model_calls;
pub mod node;
mod services;

use std::sync::Arc;
use std::time::Duration;

use prism_api::Role;
use prism_control::{Control, open};
use prism_gateway::{Gateway, GatewayConfig, GatewayDeps, new_token, serve};
use prism_state::{AccessCommand, Command};
use prism_store_kit::FakeStore;
use prism_types::{Scope, TimeMs, TokenId};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

pub use http::{HttpResponse, Request};
pub use node::FakeNode;
pub use services::TestServices;

/// A server for one test.
#[derive(Debug)]
pub struct Server {
    /// The API's address.
    pub address: std::net::SocketAddr,
    /// The control plane behind the gateway.
    pub control: Control,
    /// The fake node, which may not be connected.
    pub node: Arc<FakeNode>,
    /// Stops the server when it is cancelled.
    pub stop: CancellationToken,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// A configuration with short timeouts and all services.
pub fn config() -> GatewayConfig {
    TestServices::default().config()
}

/// A server without a node.
pub async fn without_node(config: GatewayConfig) -> Server {
    with_store(config, Arc::new(FakeStore::default())).await
}

/// A server without a node that starts from the contents of `store`.
pub async fn with_store(config: GatewayConfig, store: Arc<FakeStore>) -> Server {
    let stop = CancellationToken::new();
    let (control, leader) = open(store).await.unwrap();
    tokio::spawn(leader.run(stop.clone()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let deps = GatewayDeps::standalone(control.clone());
    let gateway = Gateway::new(address, deps, config, stop.clone());
    tokio::spawn(serve(listener, gateway));
    Server {
        address,
        control,
        node: Arc::default(),
        stop,
    }
}

/// Starts a server with a connected fake node.
pub async fn server() -> Server {
    let server = without_node(config()).await;
    server.connect().await;
    server
}

impl Server {
    /// Connects the fake node.
    pub async fn connect(&self) {
        let (control_end, worker_end) = prism_protocol::pair();
        // Only the first session is recorded.
        let _ = self
            .node
            .data
            .session
            .set(worker_end.to_control.downgrade());
        let control = self.control.clone();
        let service = self.node.clone();
        let session = async move { control.serve_worker(control_end, service).await };
        tokio::spawn(session);
        tokio::spawn(node::run_session(worker_end, self.stop.clone()));
        self.wait_until(|c| async move {
            c.read(|s| s.nodes().any(|n| n.is_schedulable())).await && {
                let ids: Vec<_> = c.read(|s| s.nodes().map(|n| n.record().id).collect()).await;
                ids.into_iter().all(|id| c.node(id).is_some())
            }
        })
        .await;
    }

    /// Creates a token with `role`.
    pub async fn token(&self, role: Role) -> String {
        self.scoped_token(role, Scope::default()).await.1
    }

    /// Creates an administrator's token with only these rights. The harness's other tokens have all.
    pub async fn token_allowing(&self, rights: &[&str]) -> String {
        let creator = self.token(Role::Admin).await;
        let name = format!("allows-{}", rights.join("-"));
        let body = serde_json::json!({"name": name, "role": "admin", "allow": rights});
        let create = Request::post("/api/v1/tokens", body.to_string()).token(&creator);
        let created = self.send(create).await.ok().json();
        created["token"].as_str().unwrap().to_owned()
    }

    /// Creates a token with `role` and `scope`. Returns its ID and text.
    pub async fn scoped_token(&self, role: Role, scope: Scope) -> (TokenId, String) {
        self.token_until(role, scope, None).await
    }

    /// Like `scoped_token`, with an optional expiry time.
    pub async fn token_until(
        &self,
        role: Role,
        scope: Scope,
        expires: Option<TimeMs>,
    ) -> (TokenId, String) {
        let (ms, entropy) = self.control.new_id_parts();
        let id = TokenId::new(ms, entropy);
        let secret: [u8; 32] = std::array::from_fn(|i| (entropy >> (i % 16 * 8)) as u8);
        let token = new_token(id, secret);
        let role = match role {
            Role::Viewer => prism_state::Role::Viewer,
            Role::Submitter => prism_state::Role::Submitter,
            Role::Operator => prism_state::Role::Operator,
            Role::Admin => prism_state::Role::Admin,
        };
        let command = Command::Access(AccessCommand::CreateToken {
            id,
            name: role_name(role),
            role,
            scope: Box::new(scope),
            by: None,
            hash: token.hash,
            expires,
            rights: prism_types::Rights::NONE,
        });
        self.control.propose(command, None).await.unwrap();
        (id, token.text)
    }

    /// Creates a namespace without a quota.
    pub async fn namespace(&self, name: &str) {
        let command = Command::Access(AccessCommand::PutNamespace {
            require_microvm: None,
            name: name.parse().unwrap(),
            quota: prism_state::Quota::default(),
            new: None,
        });
        self.control.propose(command, None).await.unwrap();
    }

    /// Waits up to 20 s for `condition` to become true.
    pub async fn wait_until<F: Future<Output = bool>>(&self, condition: impl Fn(Control) -> F) {
        let mut changed = self.control.changed();
        let wait = async {
            while !condition(self.control.clone()).await {
                let _ = tokio::time::timeout(Duration::from_millis(50), changed.changed()).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), wait)
            .await
            .expect("it comes true within 20 s");
    }

    /// Sends a request on a new connection.
    pub async fn send(&self, request: Request) -> HttpResponse {
        http::send(self.address, request).await
    }
}

fn role_name(role: prism_state::Role) -> String {
    format!("a test's {role:?}")
}
