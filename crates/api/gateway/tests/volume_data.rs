//! The routes for backups and volume operations.

use prism_api::Role;
use prism_gateway_kit::backups::{REPOSITORY, config};
use prism_gateway_kit::{HttpResponse, Request, Server, without_node};
use prism_state::{BackupCommand, BackupRecord, Command, DataSubject, State};
use prism_types::{Noun, Scope};
use serde_json::{Value, json};

struct Api {
    server: Server,
    token: String,
}

impl Api {
    async fn start() -> Self {
        let server = without_node(config()).await;
        server.connect().await;
        server.node.data.enable();
        let token = server.token(Role::Admin).await;
        let api = Self { server, token };
        api.put("volumes/db", r#"{"size": "8Mi"}"#).await.ok();
        api.put("repositories/r", REPOSITORY).await.ok();
        api.server.add_backups().await;
        api
    }

    async fn send(&self, request: Request) -> HttpResponse {
        self.server.send(request.token(&self.token)).await
    }

    async fn get(&self, path: &str) -> Value {
        self.send(Request::get(&format!("/api/v1/{path}")))
            .await
            .ok()
            .json()
    }

    async fn put(&self, path: &str, body: &str) -> HttpResponse {
        self.send(Request::put(&format!("/api/v1/{path}"), body))
            .await
    }

    async fn post(&self, path: &str, body: &str) -> HttpResponse {
        self.send(Request::post(&format!("/api/v1/{path}"), body))
            .await
    }

    async fn add_backup(&self, edit: impl FnOnce(&mut BackupRecord)) {
        let control = &self.server.control;
        let mut backup = control.read(|s| s.backups().next().unwrap().clone()).await;
        backup.key.id = "a".repeat(64);
        edit(&mut backup);
        let command = Command::Backup(BackupCommand::AddBackups(vec![backup]));
        control.propose(command, None).await.unwrap();
    }

    /// Starts an operation and returns its path.
    async fn operation(&self, path: &str) -> String {
        let started = self.post(path, "{}").await.ok().json();
        format!("volume-operations/{}", started["id"].as_str().unwrap())
    }
}

#[tokio::test]
async fn only_one_of_two_requests_for_a_new_repository_succeeds() {
    let api = Api::start().await;
    let body = r#"{"location": "node://n1/second", "passphrase": "hunter2"}"#;
    let add = || api.put("repositories/second?only_new=true", body);
    let mut statuses = <[_; 2]>::from(tokio::join!(add(), add())).map(|it| it.status);
    statuses.sort();
    assert_eq!(statuses, [200, 409]);
}

#[tokio::test]
async fn a_hidden_hook_is_still_reported() {
    let mut api = Api::start().await;
    let schedule = r#"{"every": "1h", "hook": "x"}"#;
    api.put("volumes/db/backup-schedule", schedule).await.ok();
    api.token = api.server.token(Role::Viewer).await;
    let seen = &api.get("backup-schedules").await["items"][0];
    assert!(seen["hook"].is_null() && seen["has_hook"] == true, "{seen}");
}

#[tokio::test]
async fn backups_are_paged_newest_first() {
    let api = Api::start().await;
    let first = api.get("backups?volume=db&limit=2").await;
    assert_eq!(first["items"][0]["time"], 3);
    let rest = api
        .get(&format!(
            "backups?volume=db&cursor={}",
            first["next"].as_str().unwrap()
        ))
        .await;
    assert_eq!(rest["items"][0]["time"], 1);
}

#[tokio::test]
async fn a_volume_shows_its_latest_backup() {
    let api = Api::start().await;
    assert_eq!(api.get("volumes/db").await["backup"]["last"], 3);
}

#[tokio::test]
async fn a_retried_restore_returns_its_operation_although_it_used_up_the_quota() {
    let api = Api::start().await;
    api.put("namespaces/default", r#"{"disk": "16Mi"}"#)
        .await
        .ok();
    let request = || {
        Request::post("/api/v1/volumes/db/restore", r#"{"new_name": "a"}"#)
            .header("idempotency-key", "k")
    };
    let first = api.send(request()).await.ok().json();
    assert_eq!(api.send(request()).await.ok().json()["id"], first["id"]);
}

#[tokio::test]
async fn a_retried_cluster_backup_returns_the_operations_that_it_has_queued() {
    let api = Api::start().await;
    let operations = async |key: &str| {
        let request = Request::post("/api/v1/cluster/backup/r?detach=true", "");
        let response = api.send(request.header("idempotency-key", key)).await;
        response.ok().json()["operations"].take()
    };
    let first = operations("a").await;
    assert_eq!(first.as_array().unwrap().len(), 2);
    assert_ne!(first[0], first[1]);
    assert_eq!(operations("a").await, first);
    assert_ne!(operations("b").await, first);
}

#[tokio::test]
async fn unfinished_operations_count_towards_the_quota() {
    let api = Api::start().await;
    api.put("namespaces/default", r#"{"disk": "20Mi"}"#)
        .await
        .ok();
    let size = r#"{"size": "8Mi"}"#;
    api.post("volumes/a/import", size).await.ok();
    for refused in [
        api.post("volumes/b/import", "{}").await,
        api.post("volumes/b/import", size).await,
        api.put("volumes/b", size).await,
        api.post("volumes/db/restore", r#"{"new_name": "b"}"#).await,
    ] {
        assert!(refused.text().contains("quota"), "{}", refused.text());
    }
    api.post("volumes/db/restore", "{}").await.ok();
}

#[tokio::test]
async fn hooks_and_stopping_need_permissions_on_workloads() {
    let mut api = Api::start().await;
    let scope = Scope {
        nouns: Some([Noun::Volumes].into()),
        ..Scope::default()
    };
    api.token = api.server.scoped_token(Role::Submitter, scope).await.1;
    api.post("volumes/db/backup", r#"{"hook": "x"}"#)
        .await
        .error(403);
    api.put(
        "volumes/db/backup-schedule",
        r#"{"every": "1h", "hook": "x"}"#,
    )
    .await
    .error(403);
    api.post("volumes/db/restore", r#"{"stop": true}"#)
        .await
        .error(403);
    api.post("volumes/db/backup", "").await.ok();
}

#[tokio::test]
async fn another_namespace_sees_no_backups_or_operations() {
    let mut api = Api::start().await;
    let export = api.operation("volumes/db/export").await;
    api.put("volumes/db/backup-schedule", r#"{"every": "1h"}"#)
        .await
        .ok();
    api.server.namespace("lab").await;
    let scope = Scope {
        namespaces: Some(["lab".parse().unwrap()].into()),
        ..Scope::default()
    };
    api.token = api.server.scoped_token(Role::Admin, scope).await.1;
    for list in ["backups", "backup-schedules", "volume-operations"] {
        assert_eq!(api.get(list).await["items"], json!([]));
    }
    api.send(Request::get(&format!("/api/v1/{export}/archive")))
        .await
        .error(404);
    api.post(&format!("{export}/cancel"), "").await.error(404);
}

#[tokio::test]
async fn an_import_ignores_repeated_chunks_and_refuses_gaps() {
    let api = Api::start().await;
    let import = api.operation("volumes/new/import").await;
    for (query, chunk, status) in [
        ("more=true", "abc", 204),
        ("more=true", "abc", 204),
        ("more=true", "xyz", 409),
        ("offset=4", "e", 409),
        ("offset=3", "de", 204),
        ("offset=3", "de", 204),
    ] {
        let response = api.post(&format!("{import}/archive?{query}"), chunk).await;
        assert_eq!(response.status, status, "{query} {chunk}");
    }
    assert_eq!(api.get(&format!("{import}?wait=10s")).await["bytes"], 5);
}

#[tokio::test]
async fn an_unlimited_volume_is_restored_with_a_limit_under_a_quota() {
    let api = Api::start().await;
    let size = |s: &State| {
        let mut backup = s.backups().next().unwrap().clone();
        backup.size_limit.0 = 0;
        s.restored_size(&backup).0
    };
    assert_eq!(api.server.control.read(size).await, 0);
    api.put("namespaces/default", r#"{"disk": "16Mi"}"#)
        .await
        .ok();
    assert_eq!(api.server.control.read(size).await, 1 << 20);
}

#[tokio::test]
async fn lowering_retention_needs_an_operator() {
    let mut api = Api::start().await;
    let cluster = api.server.control.read(State::cluster).await;
    api.add_backup(|it| it.cluster = cluster.unwrap_or_default())
        .await;
    let path = "volumes/db/backup-schedule";
    let admin = api.token.clone();
    let submitter = api.server.token(Role::Submitter).await;
    api.token = submitter.clone();
    api.put(path, r#"{"every": "30m"}"#).await.error(403);
    api.token = admin;
    api.put(path, r#"{"every": "30m"}"#).await.ok();
    api.token = submitter;
    api.put(path, r#"{"every": "1h"}"#).await.ok();
    api.put(path, r#"{"every": "1h", "keep": 1}"#)
        .await
        .error(403);
    api.put(path, r#"{"every": "1s"}"#).await.error(403);
    api.token = api.server.token(Role::Operator).await;
    api.put(path, r#"{"every": "1s"}"#).await.ok();
}

#[tokio::test]
async fn a_backup_older_than_its_namespace_needs_an_admin() {
    let mut api = Api::start().await;
    api.server.namespace("lab").await;
    api.add_backup(|it| it.key.subject = DataSubject::Volume("lab.db".to_owned()))
        .await;
    let (path, admin) = ("volumes/db/restore?namespace=lab", api.token.clone());
    api.token = api.server.token(Role::Operator).await;
    assert_eq!(api.get("backups?namespace=lab").await["items"], json!([]));
    api.post(path, "{}").await.error(403);
    api.token = admin;
    api.post(path, "{}").await.ok();
}
