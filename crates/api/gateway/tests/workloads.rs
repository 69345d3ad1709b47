//! Tests the workload routes with a fake node.

mod allowances;
pub mod apps;
mod data_impact;
mod edits;
mod instances;
mod revisions;
pub mod stacks;
mod storage;
mod vm_addresses;

use std::sync::Arc;

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server, config, server, with_store};
use prism_state::{Change, ClusterChange, DataFormat, ServerRecord};
use prism_store::{Batch, Store};
use prism_store_kit::FakeStore;
use prism_types::{NodeId, Scope, Verb};
use serde_json::{Value, json};

const WEB: &str = "/api/v1/workloads/web";

/// A server and a submitter's token.
struct TestClient {
    server: Server,
    token: String,
}

/// A request that applies the workload `web` with these additional fields.
fn put_web(fields: Value) -> Request {
    let mut body =
        json!({"workload": "web", "command": ["serve"], "update": {"min_healthy": "1ms"}});
    for (name, value) in fields.as_object().unwrap() {
        body[name] = value.clone();
    }
    Request::put(WEB, body.to_string())
}

fn post_web(action: &str, body: &str) -> Request {
    Request::post(&format!("{WEB}/{action}"), body)
}

impl TestClient {
    async fn new() -> Self {
        let server = server().await;
        server.node.data.enable();
        let token = server.token(Role::Submitter).await;
        Self { server, token }
    }

    async fn send(&self, request: Request) -> HttpResponse {
        self.server.send(request.token(&self.token)).await
    }

    async fn get(&self, path: &str) -> HttpResponse {
        self.send(Request::get(&format!("/api/v1/{path}"))).await
    }

    async fn json(&self, path: &str) -> Value {
        self.get(path).await.ok().json()
    }

    /// Applies `web`, and returns its view once it has settled.
    async fn deploy(&self, fields: Value) -> Value {
        self.send(put_web(fields)).await.ok();
        self.settled().await
    }

    async fn run_action(&self, action: &str, body: &str) -> Value {
        self.send(post_web(action, body)).await.ok();
        self.settled().await
    }

    async fn settled(&self) -> Value {
        self.json("workloads/web?wait=20s").await
    }

    async fn next_change(&self, view: &Value) -> Value {
        let token = view["change_token"].as_str().unwrap();
        let next = self
            .json(&format!("workloads/web?wait=20s&changed_since={token}"))
            .await;
        assert_ne!(next["change_token"], token, "{next}");
        next
    }

    async fn watch(&self, is_done: impl Fn(&Value) -> bool) -> Value {
        let mut view = self.json("workloads/web").await;
        for _ in 0..100 {
            if is_done(&view) {
                return view;
            }
            view = self.next_change(&view).await;
        }
        panic!("the workload keeps changing: {view}");
    }

    /// Sets the secret `KEY` again. A secret's version is its modification time, so this first
    /// waits for the clock to advance.
    async fn set_secret(&self) {
        let before = self.server.control.now();
        self.server
            .wait_until(|c| async move { c.now() > before })
            .await;
        self.send(Request::put("/api/v1/secrets/KEY", "value"))
            .await
            .ok();
    }

    fn lookups(&self) -> usize {
        self.server.node.data.lookups.lock().unwrap().len()
    }

    async fn admin() -> Self {
        let mut client = Self::new().await;
        client.token = client.server.token(Role::Admin).await;
        client
    }

    async fn use_token_without_host_access(&mut self) {
        // Tokens from the harness have no creator, so they have the `allow_plain` permission
        // (unsandboxed work and host access). A token created through the API lacks it.
        let admin = self.server.token(Role::Admin).await;
        let create = Request::post("/api/v1/tokens", r#"{"name": "ci", "role": "submitter"}"#);
        let created = self.server.send(create.token(&admin)).await.json();
        self.token = created["token"].as_str().unwrap().to_owned();
    }
}

fn select_fields(object: &Value, fields: &str) -> Value {
    fields.split(' ').map(|name| object[name].clone()).collect()
}

fn first_instance(view: &Value) -> &str {
    view["instances"][0]["id"].as_str().unwrap()
}

#[tokio::test]
async fn an_applied_workload_runs_one_instance_per_replica() {
    let client = TestClient::new().await;
    let view = client.deploy(json!({"replicas": 2})).await;
    assert_eq!(
        select_fields(&view, "status ready up_to_date"),
        json!(["RUNNING", 2, 2])
    );
    assert_eq!(view["owner"], "a test's Submitter");
    assert_eq!(
        select_fields(&view["instances"][1], "slot status node health"),
        json!([1, "RUNNING", "n1", "unchecked"])
    );
}

#[tokio::test]
async fn apply_reports_what_it_changed() {
    let client = TestClient::new().await;
    for (fields, expected) in [
        (json!({}), json!([true, true, 1])),
        (json!({}), json!([false, false, 1])),
        (json!({"replicas": 2}), json!([false, true, 1])),
        (json!({"env": {"A": "b"}}), json!([false, true, 2])),
    ] {
        let applied = client.send(put_web(fields)).await.ok().json();
        assert_eq!(
            select_fields(&applied, "created changed revision"),
            expected
        );
    }
}

#[tokio::test]
async fn the_returned_spec_applies_without_a_change() {
    let client = TestClient::new().await;
    let view = client.deploy(json!({"env": {"A": "b"}})).await;
    let again = client.send(put_web(view["spec"].clone())).await.ok().json();
    assert_eq!(again["changed"], false);
}

#[tokio::test]
async fn a_viewer_does_not_see_the_environment() {
    let mut client = TestClient::new().await;
    client.deploy(json!({"env": {"PASSWORD": "hunter2"}})).await;
    client.token = client.server.token(Role::Viewer).await;
    for path in ["workloads", "workloads/web", "explain/web", "events"] {
        assert!(
            !client.get(path).await.ok().text().contains("hunter2"),
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_broken_revision_is_reported_beside_the_working_one() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    client
        .send(put_web(json!({"env": {"EXIT": "3"}})))
        .await
        .ok();
    let view = client.watch(|view| view["status"] == "DEGRADED").await;
    assert_eq!(
        select_fields(&view, "status ready up_to_date reason"),
        json!(["DEGRADED", 1, 0, "exit_code"])
    );
    let broken = &view["instances"][0];
    assert_eq!(
        select_fields(broken, "status revision restarts"),
        json!(["RESTARTING", 2, 1])
    );
    assert_eq!(broken["last_exit"]["reason"], "exit_code");
    assert!(broken["next_restart"].is_u64());
    let explained = client.json("workloads/web/explain").await;
    assert_eq!(explained["details"]["instance"], broken["id"]);
}

#[tokio::test]
async fn a_workload_without_active_instances_is_stopped_or_failed() {
    for (fields, status) in [
        (json!({"replicas": 0}), "STOPPED"),
        (json!({"restart": "never", "env": {"EXIT": "0"}}), "STOPPED"),
        (json!({"restart": "never", "env": {"EXIT": "3"}}), "FAILED"),
    ] {
        let client = TestClient::new().await;
        assert_eq!(client.deploy(fields).await["status"], status);
    }
}

#[tokio::test]
async fn a_workload_that_fits_no_node_is_refused_or_explained() {
    let client = TestClient::new().await;
    let large = || put_web(json!({"resources": {"memory": "500Gi"}}));
    let mut strict = large();
    strict.target += "?fit=true";
    client.send(strict).await.error(400);
    client.send(large()).await.ok();
    client
        .server
        .wait_until(|c| async move { c.read(|s| s.instances().next().is_some()).await })
        .await;
    let view = client.json("workloads/web").await;
    assert_eq!(
        select_fields(&view, "status reason"),
        json!(["PENDING", "no_placement"])
    );
    let explained = client.json("explain/web").await;
    assert_eq!(
        select_fields(&explained["candidates"][0], "node fits"),
        json!(["n1", false])
    );
    assert_eq!(
        client.get("workloads/web/logs").await.error(409)["retryable"],
        true
    );
}

#[tokio::test]
async fn an_invalid_spec_is_refused_with_its_field() {
    let client = TestClient::new().await;
    for (field, value) in [
        ("workload", json!("other")),
        ("kind", json!("unoffered")),
        ("secrets", json!(["missing"])),
    ] {
        let error = client.send(put_web(json!({field: value}))).await.error(400);
        assert_eq!(error["details"]["field"], field);
    }
}

#[tokio::test]
async fn a_kind_that_a_node_offers_is_accepted() {
    let client = TestClient::new().await;
    let body = json!({"workload": "web", "kind": "custom"}).to_string();
    let applied = client.send(Request::put(WEB, body)).await.ok().json();
    assert_eq!(applied["workload"]["kind"], "custom");
}

#[tokio::test]
async fn host_paths_and_published_ports_need_host_access() {
    let mut client = TestClient::new().await;
    client.use_token_without_host_access().await;
    for fields in [
        json!({"volumes": ["/srv/data"]}),
        json!({"publish": [8080]}),
    ] {
        client.send(put_web(fields)).await.error(403);
    }
}

#[tokio::test]
async fn a_token_without_the_create_verb_can_only_update() {
    let client = TestClient::new().await;
    let scope = Scope {
        verbs: Some([Verb::Change].into()),
        ..Scope::default()
    };
    let (_, token) = client.server.scoped_token(Role::Submitter, scope).await;
    let scale = || put_web(json!({"replicas": 2})).token(&token);
    client.server.send(scale()).await.error(403);
    client.deploy(json!({})).await;
    client.server.send(scale()).await.ok();
}

#[tokio::test]
async fn apply_is_confined_to_the_namespaces_of_the_token() {
    let mut client = TestClient::new().await;
    client.server.namespace("amber").await;
    client.server.namespace("birch").await;
    let scope = Scope {
        namespaces: Some(["birch".parse().unwrap()].into()),
        ..Scope::default()
    };
    client.token = client.server.scoped_token(Role::Submitter, scope).await.1;
    client
        .send(put_web(json!({"namespace": "amber"})))
        .await
        .error(404);
    assert_eq!(client.deploy(json!({})).await["namespace"], "birch");
}

#[tokio::test]
async fn a_repeated_apply_does_not_undo_a_later_one() {
    let client = TestClient::new().await;
    let first = || put_web(json!({})).header("idempotency-key", "k");
    client.send(first()).await.ok();
    client.send(put_web(json!({"env": {"A": "b"}}))).await.ok();
    let repeated = client.send(first()).await.ok().json();
    assert_eq!(
        select_fields(&repeated, "created revision"),
        json!([true, 1])
    );
    assert_eq!(repeated["workload"]["revision"], 2);
}

#[tokio::test]
async fn a_repeated_delete_spares_a_new_workload_with_the_same_name() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    let delete = || Request::new("DELETE", WEB).header("idempotency-key", "k");
    assert_eq!(
        client.send(delete()).await.ok().json()["status"],
        "DELETING"
    );
    client.get("workloads/web?wait=20s").await.error(404);
    client.deploy(json!({})).await;
    client.send(delete()).await.error_with(404, "applied");
    assert_eq!(client.json("workloads/web").await["status"], "RUNNING");
}

#[tokio::test]
async fn the_list_is_filtered_and_paged() {
    let client = TestClient::new().await;
    for (name, team) in [("a", "blue"), ("b", "red"), ("c", "blue")] {
        let body = json!({"workload": name, "command": "x", "labels": {"team": team}});
        client
            .send(Request::put(
                &format!("/api/v1/workloads/{name}"),
                body.to_string(),
            ))
            .await
            .ok();
    }
    for order in ["asc", "desc"] {
        let path = format!("workloads?label=team=blue&limit=1&order={order}");
        let first = client.json(&path).await;
        let cursor = first["next"].as_str().unwrap();
        let second = client.json(&format!("{path}&cursor={cursor}")).await;
        let mut names = [&first, &second].map(|page| page["items"][0]["name"].as_str().unwrap());
        names.sort_unstable();
        assert_eq!((names, &second["next"]), (["a", "c"], &Value::Null));
    }
    assert_eq!(
        client.json("workloads?state=FAILED").await["items"],
        json!([])
    );
}

#[tokio::test]
async fn logs_are_selected_by_slot_or_id() {
    let client = TestClient::new().await;
    let view = client.deploy(json!({"replicas": 2})).await;
    let id = view["instances"][1]["id"].as_str().unwrap();
    for instance in ["1", id] {
        let path = format!("workloads/web/logs?instance={instance}&offset=7");
        let output = client.get(&path).await.ok();
        assert_eq!(output.text(), format!("of {id}\n"));
        assert_eq!(output.header("x-instance"), Some(id));
    }
}

#[tokio::test]
async fn logs_are_refused_for_an_instance_of_another_parent() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    let sandbox = client
        .send(Request::post("/api/v1/sandboxes", "{}"))
        .await
        .ok()
        .json();
    let id = sandbox["id"].as_str().unwrap();
    client
        .get(&format!("workloads/web/logs?instance={id}"))
        .await
        .error(404);
}

#[tokio::test]
async fn followed_log_events_end_with_the_instance() {
    let client = TestClient::new().await;
    let view = client
        .deploy(json!({"restart": "never", "env": {"EXIT": "0"}}))
        .await;
    let path = "workloads/web/logs?format=sse&follow=true";
    let text = client.get(path).await.ok().text();
    assert!(
        text.contains(&format!("output of {}", first_instance(&view))),
        "{text}"
    );
    let last = text
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("id: "))
        .unwrap();
    let resumed = client.get(&format!("{path}&last_event_id={last}")).await;
    assert_eq!(resumed.status, 204);
}

#[tokio::test]
async fn events_are_found_by_the_workload_name() {
    let client = TestClient::new().await;
    let view = client.deploy(json!({})).await;
    let events = client
        .json("events?subject=web&kind=instance.running")
        .await;
    assert_eq!(events["items"][0]["subject"], view["id"]);
}

#[tokio::test]
async fn instances_are_not_listed_or_counted_as_sandboxes() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    assert_eq!(client.json("sandboxes?all=true").await["items"], json!([]));
    assert_eq!(client.json("cluster").await["sandboxes"], 0);
}

#[tokio::test]
async fn a_disk_quota_gives_instances_a_default_disk_size() {
    let mut client = TestClient::new().await;
    client.token = client.server.token(Role::Admin).await;
    let quota = Request::put("/api/v1/namespaces/default", r#"{"disk": "10Gi"}"#);
    client.send(quota).await.ok();
    assert_eq!(client.deploy(json!({})).await["resources"]["disk"], "1Gi");
}

#[tokio::test]
async fn an_unfinished_upgrade_is_reported_before_admission() {
    let old_server = Change::Cluster(ClusterChange::Server(ServerRecord {
        id: NodeId::new(7, 7),
        number: 1,
        address: "127.0.0.1:1".to_owned(),
        gone: false,
    }));
    let (key, value) = old_server.encode(DataFormat::Legacy).remove(0);
    let mut batch = Batch::new();
    batch.puts.push((key.into(), value.unwrap().into()));
    let store = Arc::new(FakeStore::default());
    let leadership = store.lead().await.unwrap();
    store.commit(leadership.fence, batch).await.unwrap();
    let server = with_store(config(), store).await;
    server.connect().await;
    let token = server.token(Role::Submitter).await;
    let mut request = put_web(json!({"resources": {"memory": "500Gi"}}));
    request.target += "?fit=true";
    let response = server.send(request.token(&token)).await;
    assert!(response.text().contains("upgrade all servers"));
}

#[tokio::test]
async fn an_unreachable_driver_marks_the_state_as_the_last_known_one() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    let data = &client.server.node.data;
    data.offer(|offers| {
        let driver = offers.drivers.entry("process".to_owned()).or_default();
        driver.error = Some("timed out".to_owned());
    })
    .await;
    client.watch(|view| view["message"].is_string()).await;
    let note = "last known state, because node n1 cannot reach its process driver: timed out";
    for path in ["workloads", "workloads/web/instances", "explain/web"] {
        let text = client.get(path).await.ok().text();
        assert_eq!(text.matches(note).count(), 1, "{text}");
    }
    data.offer(|offers| offers.drivers.clear()).await;
    client.watch(|view| view["message"].is_null()).await;
}
