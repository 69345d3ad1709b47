//! Tests which VMs are kept away from private addresses. The VMs stay stopped, so nothing is downloaded.

use serde_json::json;

use super::{TestClient, WEB};
use crate::harness::Request;

fn put_vm(host: &str) -> Request {
    let image = format!("http://{host}/disk@sha256:{}", "a".repeat(64));
    let body = json!({"workload": "web", "kind": "vm", "image": image});
    Request::put(&format!("{WEB}?state=stopped"), body.to_string())
}

/// Returns the revision's number and whether it is restricted.
async fn apply(client: &TestClient, host: &str) -> (u64, bool) {
    client.send(put_vm(host)).await.ok();
    let target = |s: &prism_state::State| {
        let workload = s.workloads().next().unwrap();
        let revision = s.revision(workload.id, workload.revision).unwrap();
        (revision.number, revision.spec.resolved.public_only)
    };
    client.server.control.read(target).await
}

#[tokio::test]
async fn a_private_image_url_needs_the_right() {
    let mut client = TestClient::new().await;
    client.use_token_without_host_access().await;
    let error = client.send(put_vm("127.0.0.1")).await.error(403);
    assert_eq!(error["details"]["field"], "image");
}

#[tokio::test]
async fn a_token_without_the_right_restricts_a_vm_only_by_changing_it() {
    let mut client = TestClient::new().await;
    assert_eq!(apply(&client, "127.0.0.1").await, (1, false));
    client.use_token_without_host_access().await;
    assert_eq!(apply(&client, "127.0.0.1").await, (1, false));
    assert_eq!(apply(&client, "images.example").await, (2, true));
}
