//! Tests the routes for apps, and the workload routes that act on a whole app, with a fake node.

use std::path::Path;

use super::stacks::{commit_all, push_request};
use super::*;

const APP: &str = "/api/v1/apps/web";

/// Commits a version of an app that builds without a `RUN` step.
pub fn commit_version(repository: &Path, version: &str) {
    let dockerfile = format!("FROM scratch\nENV VERSION={version}\nCMD [\"serve\"]\n");
    std::fs::write(repository.join("Dockerfile"), dockerfile).unwrap();
    commit_all(repository);
}

fn release(image: &str) -> Value {
    json!({"image": image, "commit": image.replace(':', "-"), "processes": {"worker": "work"}})
}

impl TestClient {
    async fn put_app(&self, mut body: Value) -> HttpResponse {
        body["settings"]["update"] = json!({"min_healthy": "1ms"});
        body["settings"]["command"] = json!("serve");
        body["settings"]["port"] = json!("none");
        self.send(Request::put(APP, body.to_string())).await
    }

    async fn change_app(&self, body: Value) -> Value {
        let applied = self.put_app(body).await.ok().json();
        for member in applied["workloads"].as_array().unwrap() {
            let name = member["workload"]["name"].as_str().unwrap();
            self.json(&format!("workloads/{name}?wait=20s")).await;
        }
        applied
    }

    /// Deploys `web:1` and `web:2`, and rolls back.
    async fn rolled_back() -> Self {
        let client = Self::admin().await;
        for image in ["web:1", "web:2"] {
            client
                .change_app(
                    json!({"release": release(image), "settings": {"env": {"FROM": image}}}),
                )
                .await;
        }
        client.run_action("rollback", "").await;
        client
    }

    async fn image_of(&self, workload: &str) -> Value {
        self.json(&format!("workloads/{workload}")).await["image"].clone()
    }
}

#[tokio::test]
async fn a_rollback_takes_every_process_back_and_leaves_the_settings() {
    let client = TestClient::rolled_back().await;
    assert_eq!(client.image_of("web-worker").await, "web:1");
    let app = client.json("apps/web").await;
    assert_eq!(app["commit"], "web-1");
    assert_eq!(app["settings"]["env"]["FROM"], "web:2");
}

#[tokio::test]
async fn a_change_of_settings_keeps_the_running_image() {
    let client = TestClient::rolled_back().await;
    let applied = client
        .change_app(json!({"settings": {"env": {"A": "1"}}}))
        .await;
    assert_eq!(applied["changed_settings"], json!(["env.A"]));
    for name in ["web", "web-worker"] {
        let spec = &client.json(&format!("workloads/{name}")).await["spec"];
        assert_eq!(
            (&spec["image"], &spec["env"]["A"]),
            (&json!("web:1"), &json!("1"))
        );
    }
}

#[tokio::test]
async fn rolled_back_code_returns_only_by_itself() {
    let client = TestClient::rolled_back().await;
    let edit = json!({"release": release("web:2"), "settings": {"env": {"A": "1"}}});
    client.put_app(edit).await.error(409);
    assert_eq!(client.image_of("web").await, "web:1");
    client
        .change_app(json!({"release": release("web:2")}))
        .await;
    assert_eq!(client.image_of("web").await, "web:2");
}

#[tokio::test]
async fn the_history_has_each_commit() {
    let history = TestClient::rolled_back()
        .await
        .json("workloads/web/revisions")
        .await;
    let commits = history["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["commit"]);
    assert_eq!(Vec::from_iter(commits), ["web-2", "web-1"]);
}

#[tokio::test]
async fn a_process_that_leaves_the_source_is_removed() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    let applied = client
        .change_app(json!({"release": {"image": "web:2"}}))
        .await;
    assert_eq!(applied["workloads"].as_array().unwrap().len(), 1);
    client
        .server
        .wait_until(|c| async move { c.read(|s| s.workloads().count() == 1).await })
        .await;
}

#[tokio::test]
async fn an_app_never_takes_over_another_workload() {
    let client = TestClient::admin().await;
    let other = json!({"workload": "web-worker", "command": ["serve"]});
    client
        .send(Request::put(
            "/api/v1/workloads/web-worker",
            other.to_string(),
        ))
        .await
        .ok();
    client
        .put_app(json!({"release": release("web:1")}))
        .await
        .error(409);
    client.get("workloads/web").await.error(404);
}

#[tokio::test]
async fn deleting_the_main_workload_deletes_the_app() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    client.send(Request::new("DELETE", WEB)).await.ok();
    client.get("apps/web").await.error(404);
    client
        .server
        .wait_until(|c| async move { c.read(|s| s.workloads().count() == 0).await })
        .await;
}

#[tokio::test]
async fn direct_changes_to_the_main_workload_survive_the_next_deploy() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1"), "settings": {"replicas": 1}}))
        .await;
    let mut spec = client.json("workloads/web").await["spec"].clone();
    spec["env"]["BY_HAND"] = json!("yes");
    client.send(Request::put(WEB, spec.to_string())).await.ok();
    client.run_action("scale", r#"{"replicas": 2}"#).await;
    client
        .change_app(json!({"release": release("web:2")}))
        .await;
    let spec = &client.json("workloads/web").await["spec"];
    assert_eq!(
        (&spec["env"]["BY_HAND"], &spec["replicas"]),
        (&json!("yes"), &json!(2))
    );
}

#[tokio::test]
async fn the_main_workload_gets_no_image_that_its_workers_would_lack() {
    let client = TestClient::admin().await;
    for (image, processes, status) in [
        ("web:1", json!({}), 200),
        ("web:2", json!({"worker": "work"}), 409),
    ] {
        client
            .change_app(json!({"release": {"image": image, "processes": processes}}))
            .await;
        let mut spec = client.json("workloads/web").await["spec"].clone();
        spec["image"] = json!("web:other");
        let response = client.send(Request::put(WEB, spec.to_string())).await;
        assert_eq!(response.status, status);
    }
}

#[tokio::test]
async fn a_change_of_settings_during_a_rollout_keeps_the_new_code() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    let never_ready = json!({"release": release("web:2"), "settings": {"depends_on": ["missing"]}});
    client.put_app(never_ready).await.ok();
    client
        .change_app(json!({"settings": {"depends_on": null}}))
        .await;
    for name in ["web", "web-worker"] {
        assert_eq!(client.image_of(name).await, "web:2");
    }
}

#[tokio::test]
async fn an_add_on_keeps_its_password_and_image_through_deploys() {
    let client = TestClient::admin().await;
    let body =
        |image: &str| json!({"release": release(image), "settings": {"with": {"redis": true}}});
    client.put_app(body("web:1")).await.ok();
    *client.server.node.data.digest.lock().unwrap() += 1;
    let applied = client.put_app(body("web:2")).await.ok().json();
    let first = &applied["workloads"][0];
    assert_eq!(
        (&first["workload"]["name"], &first["changed"]),
        (&json!("web-redis"), &json!(false))
    );
}

#[tokio::test]
async fn viewers_do_not_see_the_settings() {
    let mut client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1"), "file": {"env": {"KEY": "hunter2"}}}))
        .await;
    client.token = client.server.token(Role::Viewer).await;
    let list = client.json("apps").await;
    assert_eq!(list["items"].as_array().unwrap().len(), 1);
    assert!(!list.to_string().contains("hunter2"), "{list}");
}

#[tokio::test]
async fn a_removed_process_runs_until_the_new_code_is_ready() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    let never_ready =
        json!({"release": {"image": "web:2"}, "settings": {"depends_on": ["missing"]}});
    client.put_app(never_ready).await.ok();
    assert_eq!(client.json("workloads/web-worker").await["ready"], 1);
}

#[tokio::test]
async fn a_rollback_restores_a_process_that_the_newer_code_removed() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    client
        .change_app(json!({"release": {"image": "web:2"}}))
        .await;
    let is_removed =
        |c: prism_control::Control| async move { c.read(|s| s.workloads().count() == 1).await };
    client.server.wait_until(is_removed).await;
    client.run_action("rollback", "").await;
    assert_eq!(client.image_of("web-worker").await, "web:1");
}

#[tokio::test]
async fn a_second_rollback_passes_over_the_code_that_was_rolled_back() {
    let client = TestClient::rolled_back().await;
    client
        .change_app(json!({"settings": {"env": {"A": "typo"}}}))
        .await;
    client.run_action("rollback", "").await;
    assert_eq!(client.image_of("web").await, "web:1");
}

#[tokio::test]
async fn rolled_back_code_is_recognised_in_another_image() {
    let client = TestClient::admin().await;
    for (image, source) in [("web:1", "a"), ("web:2", "b")] {
        client
            .change_app(json!({"release": {"image": image, "source": source}}))
            .await;
    }
    client.run_action("rollback", "").await;
    let edit =
        json!({"release": {"image": "web:3", "source": "b"}, "settings": {"env": {"VITE_A": "1"}}});
    client.put_app(edit).await.error(409);
}

#[tokio::test]
async fn a_removed_replica_count_returns_to_one() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1"), "settings": {"replicas": 2}}))
        .await;
    client
        .change_app(json!({"settings": {"replicas": null}}))
        .await;
    assert_eq!(client.json("workloads/web").await["replicas"], 1);
}

#[tokio::test]
async fn changes_that_would_have_no_effect_or_erase_another_are_refused() {
    let client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    for (body, status) in [
        (json!({"settings": {"processes": {"wroker": false}}}), 400),
        (
            json!({"settings": {"env": {"KEY": "a"}, "secrets": ["key"]}}),
            400,
        ),
        (
            json!({"settings": {"volumes": ["/data"]}, "version": 0}),
            409,
        ),
    ] {
        client.put_app(body).await.error(status);
    }
    let mut worker = client.json("workloads/web-worker").await["spec"].clone();
    worker["env"]["A"] = json!("1");
    let edit = Request::put("/api/v1/workloads/web-worker", worker.to_string());
    client.send(edit).await.error(409);
}

#[tokio::test]
async fn settings_for_a_later_deploy_need_their_rights_now() {
    let mut client = TestClient::admin().await;
    client
        .change_app(json!({"release": release("web:1")}))
        .await;
    client.token = client.server.token_allowing(&["publish"]).await;
    client
        .change_app(json!({"settings": {"env": {"A": "1"}}}))
        .await;
    for settings in [
        json!({"build": {"network": ["10.99.0.0/24"]}}),
        json!({"processes": {"later": {"network": ["10.99.0.0/24"]}}}),
    ] {
        client
            .put_app(json!({"settings": settings}))
            .await
            .error(403);
    }
}

async fn push(client: &TestClient) -> Value {
    let hook = client.json("apps/web/webhook").await;
    assert_eq!(client.server.send(push_request(&hook)).await.status, 202);
    let is_done = |_| async { client.json("apps/web").await["deploying"] == false };
    client.server.wait_until(is_done).await;
    client.json("apps/web").await
}

#[tokio::test]
async fn a_push_deploys_new_code_but_not_code_that_was_rolled_back() {
    let (client, repository) = (TestClient::admin().await, tempfile::tempdir().unwrap());
    *client.server.node.data.has_trees.lock().unwrap() = true;
    commit_version(repository.path(), "1");
    let body = json!({"git": {"url": repository.path()}, "settings": {"env": {"A": "1"}}});
    let first = client.put_app(body).await.ok().json()["app"]["commit"].clone();
    client
        .put_app(json!({"settings": {"env": {"A": "2"}}}))
        .await
        .ok();
    commit_version(repository.path(), "2");
    let pushed = push(&client).await;
    assert_ne!(pushed["commit"], first, "{pushed}");
    assert_eq!(pushed["settings"]["env"]["A"], "2");
    // The fake node does not run built images, so no revision has completed.
    client
        .send(post_web("rollback", r#"{"revision": 1}"#))
        .await
        .ok();
    let repeated = push(&client).await;
    assert_eq!(repeated["commit"], first);
    assert!(repeated["last_error"].is_string());
}

#[tokio::test]
async fn a_detached_deploy_finishes_by_itself_and_hides_its_settings_from_viewers() {
    let (client, repository) = (TestClient::admin().await, tempfile::tempdir().unwrap());
    *client.server.node.data.has_trees.lock().unwrap() = true;
    commit_version(repository.path(), "1");
    let settings = json!({"command": "serve", "env": {"A": "1"}});
    let body = json!({"git": {"url": repository.path()}, "settings": settings, "version": 0});
    let path = format!("{APP}/deploy");
    let start = || client.send(Request::post(&path, body.to_string()));
    assert_eq!(start().await.status, 202);
    let deploy = || client.json("apps/web/deploy");
    let has_ended = |_| async move { deploy().await["status"] != "RUNNING" };
    client.server.wait_until(has_ended).await;
    let ended = deploy().await;
    assert_eq!(ended["status"], "COMPLETED", "{ended}");
    assert!(ended["build"].is_string() && ended["settings"] == settings);

    let viewer = client.server.token(Role::Viewer).await;
    let seen = client.server.send(Request::get(&path).token(&viewer)).await;
    assert_eq!(seen.ok().json()["settings"], Value::Null);
    assert_eq!(start().await.status, 409);
}

async fn redeploy(client: &TestClient) -> Value {
    let started = client
        .send(Request::post(&format!("{APP}/deploy"), "{}"))
        .await;
    assert_eq!(started.status, 202, "{}", started.text());
    let has_ended = |_| async { client.json("apps/web/deploy").await["status"] != "RUNNING" };
    client.server.wait_until(has_ended).await;
    client.json("apps/web/deploy").await
}

/// An app with `A=1` from a new repository.
async fn app_from_git() -> (TestClient, tempfile::TempDir) {
    let (client, repository) = (TestClient::admin().await, tempfile::tempdir().unwrap());
    *client.server.node.data.has_trees.lock().unwrap() = true;
    commit_version(repository.path(), "1");
    let body = json!({"git": {"url": repository.path()}, "settings": {"env": {"A": "1"}}});
    client.put_app(body).await.ok();
    (client, repository)
}

#[tokio::test]
async fn a_redeploy_takes_the_latest_commit_and_keeps_later_edits() {
    let (client, repository) = app_from_git().await;
    let edit = json!({"settings": {"env": {"A": "2"}}});
    let before = client.put_app(edit).await.ok().json()["app"].clone();
    commit_version(repository.path(), "2");
    let ended = redeploy(&client).await;
    assert!(
        ended["status"] == "COMPLETED" && ended["redeploy"] == true,
        "{ended}"
    );
    let after = client.json("apps/web").await;
    assert_ne!(after["commit"], before["commit"]);
    assert_eq!(after["settings"], before["settings"]);
}

#[tokio::test]
async fn a_redeploy_reports_a_failed_fetch() {
    let (client, repository) = app_from_git().await;
    std::fs::remove_dir_all(repository.path().join(".git")).unwrap();
    let ended = redeploy(&client).await;
    assert!(
        ended["status"] == "FAILED" && ended["fetch_failed"] == true,
        "{ended}"
    );
}

#[tokio::test]
async fn a_redeploy_needs_an_app_from_git_and_the_right_to_fetch() {
    let (mut client, _repository) = app_from_git().await;
    let start = || Request::post(&format!("{APP}/deploy"), "{}");
    let submitter = client.server.token_allowing(&["publish"]).await;
    let admin = std::mem::replace(&mut client.token, submitter);
    client.send(start()).await.error(403);
    client.token = admin;
    client
        .put_app(json!({"release": {"image": "web:1"}}))
        .await
        .ok();
    client.send(start()).await.error(409);
}

#[tokio::test]
async fn a_recreated_namespace_does_not_see_the_deploys_of_its_predecessor() {
    let (client, empty) = (TestClient::admin().await, tempfile::tempdir().unwrap());
    client.server.namespace("lab").await;
    let path = format!("{APP}/deploy?namespace=lab");
    let body = json!({"git": {"url": empty.path()}, "settings": {"env": {"A": "1"}}});
    let started = client.send(Request::post(&path, body.to_string())).await;
    assert_eq!(started.status, 202);
    let deploy = || client.json("apps/web/deploy?namespace=lab");
    let has_failed = |_| async move { deploy().await["status"] == "FAILED" };
    client.server.wait_until(has_failed).await;
    let delete = Request::new("DELETE", "/api/v1/namespaces/lab");
    client.send(delete).await.ok();
    client.server.namespace("lab").await;
    client.send(Request::get(&path)).await.error(404);
}

#[tokio::test]
async fn a_secret_names_only_users_that_the_token_may_list() {
    let client = TestClient::admin().await;
    client.set_secret().await;
    let schedule = json!({"cron": "@yearly"});
    let spec = json!({"job": "report", "command": ["x"], "secrets": ["KEY"], "schedule": schedule});
    let apply = Request::put("/api/v1/schedules/report", spec.to_string());
    client.send(apply).await.ok();
    let users = client.json("secrets/KEY?users=true").await["users"].take();
    assert_eq!(users, json!(["schedule report"]));
    let scope = prism_types::Scope {
        nouns: Some([prism_types::Noun::Secrets, prism_types::Noun::Workloads].into()),
        ..prism_types::Scope::default()
    };
    let (_, token) = client.server.scoped_token(Role::Submitter, scope).await;
    let request = Request::get("/api/v1/secrets/KEY?users=true").token(&token);
    let seen = client.server.send(request).await.ok().json();
    assert_eq!(seen["users"], json!([]));
}

#[tokio::test]
async fn a_secret_names_its_users_on_request() {
    let client = TestClient::admin().await;
    client.set_secret().await;
    let body = json!({"release": release("web:1"), "settings": {"secrets": ["KEY"]}});
    client.change_app(body).await;
    let secret = &client.json("secrets?users=true").await["items"][0];
    assert_eq!(
        secret["users"],
        json!(["workload web", "workload web-worker"])
    );
    assert_eq!(secret["in_use"], true);
    assert_eq!(client.json("secrets/KEY").await["users"], Value::Null);
}
