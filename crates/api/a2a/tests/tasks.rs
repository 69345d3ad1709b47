//! Reading and listing tasks.

use serde_json::json;

use crate::scripted_api::{ScriptedApi, ok, view};

#[tokio::test]
async fn a_task_has_its_message_error_and_time() {
    let error = json!({"code": "failed", "message": "no unicorns", "kind": "ValueError"});
    let failed = view("FAILED", json!({"body": "hello", "error": error}));
    let api = ScriptedApi::new([failed.clone(), failed].map(ok));
    let task = api.call("GetTask", json!({"id": "t1"})).await["result"].take();
    assert_eq!(task["status"]["timestamp"], "2027-01-15T08:00:00.250Z");
    assert_eq!(
        task["status"]["message"]["parts"][0]["text"],
        "ValueError: no unicorns"
    );
    let sent = json!({"messageId": "m1", "contextId": "c1", "taskId": "t1", "role": "ROLE_USER", "parts": [{"text": "hello"}]});
    assert_eq!(task["history"], json!([sent]));

    let task = api
        .call("GetTask", json!({"id": "t1", "history_length": 0}))
        .await;
    assert_eq!(task["result"].get("history"), None);
}

#[tokio::test]
async fn a_list_passes_its_filters_and_omits_artifacts() {
    let items = [view("COMPLETED", json!({"result": "hi"}))];
    let api = ScriptedApi::new([ok(json!({"items": items, "next": "p2", "total": 9}))]);
    let params = json!({"contextId": "c1", "status": "TASK_STATE_COMPLETED", "pageSize": 1, "pageToken": "p1"});
    let page = api.call("ListTasks", params).await["result"].take();
    let query = "namespace=team&limit=1&cursor=p1&context=c1&state=COMPLETED";
    assert_eq!(
        api.requests()[0].0,
        format!("/api/v1/agent-types/desk/tasks?{query}")
    );
    assert_eq!(
        (&page["nextPageToken"], &page["totalSize"]),
        (&json!("p2"), &json!(9))
    );
    assert_eq!(page["tasks"][0]["id"], "t1");
    assert_eq!(page["tasks"][0].get("artifacts"), None);
}

#[tokio::test]
async fn a_list_reads_the_results_that_the_api_left_out() {
    let page = json!({"items": [view("COMPLETED", json!({}))], "total": 1});
    let api = ScriptedApi::new([page, view("COMPLETED", json!({"result": "large"}))].map(ok));
    let page = api
        .call("ListTasks", json!({"includeArtifacts": true}))
        .await["result"]
        .take();
    assert_eq!(
        page["tasks"][0]["artifacts"][0]["parts"][0]["text"],
        "large"
    );
    assert_eq!(page["nextPageToken"], "");
}

#[tokio::test]
async fn a_state_that_prism_never_has_matches_no_task() {
    let api = ScriptedApi::new([ok(
        json!({"items": [view("FAILED", json!({}))], "total": 1}),
    )]);
    let page = api
        .call("ListTasks", json!({"status": "TASK_STATE_REJECTED"}))
        .await;
    assert_eq!(page["result"]["tasks"], json!([]));
}
