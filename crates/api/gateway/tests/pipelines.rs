//! Tests the pipeline routes and their service with a fake node.

use prism_api::Role;
use prism_gateway_kit::{HttpResponse, Request, Server, config, server, without_node};
use prism_state::{AccessCommand, Command};
use prism_types::{Noun, Scope};
use serde_json::{Value, json};

const PATH: &str = "/api/v1/pipelines";

fn pipeline(stages: Value) -> Value {
    json!({"pipeline": "study", "command": ["x"], "retries": 0, "stages": stages})
}

fn chain() -> Value {
    pipeline(json!([{"job": "a"}, {"job": "b", "after": "a"}]))
}

/// The fake node never finishes a job with the name `held`.
fn held() -> Value {
    pipeline(json!([{"job": "held"}, {"job": "b", "after": "held"}]))
}

async fn post(server: &Server, token: &str, query: &str, body: &Value) -> HttpResponse {
    let request = Request::post(&format!("{PATH}{query}"), body.to_string());
    server.send(request.token(token)).await
}

async fn get(server: &Server, token: &str, rest: &str) -> Value {
    let request = Request::get(&format!("{PATH}{rest}"));
    server.send(request.token(token)).await.ok().json()
}

async fn run_to_end(server: &Server, token: &str, query: &str, body: &Value) -> Value {
    post(server, token, query, body).await.ok();
    get(server, token, "/study?wait=60s").await
}

fn states(run: &Value) -> Vec<&str> {
    let stages = run["stages"].as_array().unwrap().iter();
    stages.map(|it| it["status"].as_str().unwrap()).collect()
}

async fn job_count(server: &Server) -> usize {
    server.control.read(|s| s.jobs().count()).await
}

#[tokio::test]
async fn the_leader_submits_each_stage_as_the_runs_owner() {
    let server = server().await;
    let (id, token) = server.scoped_token(Role::Submitter, Scope::default()).await;
    let run = run_to_end(&server, &token, "", &chain()).await;
    assert_eq!(run["status"], "COMPLETED", "{run}");
    let owners = |s: &prism_state::State| {
        Vec::from_iter(s.jobs().filter_map(|job| Some(s.owner(job.id().0)?.token)))
    };
    assert_eq!(server.control.read(owners).await, [id, id]);
}

#[tokio::test]
async fn a_stage_gets_the_best_value_of_a_sweep() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let body = pipeline(json!([
        {"job": "final", "command": ["x", "{search.best.lr}"]},
        {"sweep": "search", "space": {"lr": [1, 2]}, "objective": {"maximize": "accuracy"}},
    ]));
    let run = run_to_end(&server, &token, "", &body).await;
    let id = run["stages"][1]["job"].as_str().unwrap().parse().unwrap();
    let work = server
        .control
        .read(|s| s.job(id).unwrap().spec().work.clone());
    let (command, count) = (vec!["x".to_owned(), "2".to_owned()], 1);
    assert_eq!(work.await, prism_spec::Work::Array { command, count });
}

#[tokio::test]
async fn a_repeated_run_is_cached_unless_it_ignores_the_cache() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    run_to_end(&server, &token, "", &chain()).await;
    let again = run_to_end(&server, &token, "", &chain()).await;
    assert_eq!(states(&again), ["CACHED", "CACHED"]);
    let fresh = run_to_end(&server, &token, "?ignore_cache=true", &chain()).await;
    assert_eq!(states(&fresh), ["COMPLETED", "COMPLETED"]);
}

#[tokio::test]
async fn a_dry_run_predicts_and_stores_nothing() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let first = run_to_end(&server, &token, "", &chain()).await;
    let mut edited = chain();
    edited["stages"][1]["command"] = json!(["y"]);
    let plan = post(&server, &token, "?dry_run=true", &edited).await.ok();
    assert_eq!(states(&plan.json()), ["CACHED", "WAITING"]);
    assert_eq!(get(&server, &token, "/study").await["id"], first["id"]);
    assert_eq!(job_count(&server).await, 2);
}

#[tokio::test]
async fn a_failed_stage_blocks_its_dependents_and_no_others() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    // The fake node fails every seventh task.
    let stages = json!([{"job": "a", "array": 7}, {"job": "b", "after": "a"}, {"job": "c"}]);
    let run = run_to_end(&server, &token, "", &pipeline(stages)).await;
    assert_eq!(states(&run), ["FAILED", "BLOCKED", "COMPLETED"]);
    assert_eq!(run["status"], "FAILED");
}

#[tokio::test]
async fn an_independent_stage_does_not_wait_for_a_running_one() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let body = pipeline(json!([{"job": "held"}, {"job": "a"}, {"job": "b", "after": "a"}]));
    post(&server, &token, "", &body).await.ok();
    let (server, token) = (&server, &token);
    let is_done = |_| async move {
        states(&get(server, token, "/study").await) == ["RUNNING", "COMPLETED", "COMPLETED"]
    };
    server.wait_until(is_done).await;
}

#[tokio::test]
async fn an_active_run_is_attached_to_or_refused() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let first = post(&server, &token, "", &held()).await.ok().json();
    let second = post(&server, &token, "", &held()).await.ok().json();
    assert_eq!(second["id"], first["id"]);
    assert!(first["attached"] == false && second["attached"] == true);
    post(&server, &token, "", &chain()).await.error(409);
}

#[tokio::test]
async fn a_run_is_removed_only_after_it_has_finished() {
    let server = without_node(config()).await;
    let token = server.token(Role::Submitter).await;
    post(&server, &token, "", &chain()).await.ok();
    let remove = || Request::new("DELETE", &format!("{PATH}/study")).token(&token);
    server.send(remove()).await.error(409);
    let cancel = Request::new("POST", &format!("{PATH}/study/cancel"));
    server.send(cancel.token(&token)).await.ok();
    let run = get(&server, &token, "/study?wait=60s").await;
    assert_eq!(run["status"], "CANCELLED");
    server.send(remove()).await.ok();
    assert_eq!(get(&server, &token, "").await["items"], json!([]));
}

#[tokio::test]
async fn a_cycle_is_refused_with_its_line() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let body = r#"{"pipeline": "study", "command": ["x"], "stages": [
        {"job": "a", "after": "b"},
        {"job": "b", "after": "a"}]}"#;
    let answer = server.send(Request::post(PATH, body).token(&token)).await;
    assert_eq!(answer.error(400)["details"]["line"], 3);
}

#[tokio::test]
async fn a_later_stage_that_could_not_be_submitted_refuses_the_run() {
    let server = server().await;
    let scope = Scope {
        nouns: Some([Noun::Jobs].into()),
        ..Scope::default()
    };
    let (_, token) = server.scoped_token(Role::Submitter, scope).await;
    for (later, status) in [
        (json!({"sweep": "b", "space": {"x": [1]}}), 403),
        (json!({"job": "b", "resources": {"gpu": 64}}), 400),
    ] {
        let body = pipeline(json!([{"job": "a"}, later]));
        let error = post(&server, &token, "", &body).await.error(status);
        assert_eq!(error["details"]["stage"], "b");
    }
    assert_eq!(job_count(&server).await, 0);
}

#[tokio::test]
async fn a_revoked_token_starts_no_further_stage() {
    let server = without_node(config()).await;
    let (id, token) = server.scoped_token(Role::Submitter, Scope::default()).await;
    post(&server, &token, "", &chain()).await.ok();
    let has_job = |_| async { job_count(&server).await == 1 };
    server.wait_until(has_job).await;
    let revoke = Command::Access(AccessCommand::RevokeToken { id });
    server.control.propose(revoke, None).await.unwrap();
    server.connect().await;
    let run = get(
        &server,
        &server.token(Role::Viewer).await,
        "/study?wait=60s",
    )
    .await;
    assert_eq!(states(&run), ["COMPLETED", "FAILED"]);
    assert!(run["message"].as_str().unwrap().contains("no longer valid"));
}

#[tokio::test]
async fn runs_are_listed_newest_first_in_pages() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let older = run_to_end(&server, &token, "", &chain()).await;
    let newer = run_to_end(&server, &token, "", &chain()).await;
    let page = get(&server, &token, "?limit=1").await;
    assert_eq!(page["items"][0]["id"], newer["id"]);
    let next = format!("?cursor={}", page["next"].as_str().unwrap());
    assert_eq!(
        get(&server, &token, &next).await["items"][0]["id"],
        older["id"]
    );
    for filter in ["?name=other", "?state=FAILED"] {
        assert_eq!(get(&server, &token, filter).await["items"], json!([]));
    }
}
