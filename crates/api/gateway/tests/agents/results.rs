//! Tests where the results of steps are stored.

use prism_agents::limits::{INLINE_RESULT_MAX, INLINE_RESULTS_KEPT};
use prism_gateway_kit::{Server, server};
use serde_json::json;

use super::Client;

/// A string whose JSON has this size.
fn text(number: usize, size: usize) -> String {
    format!("{number:0width$}", width = size - 2)
}

async fn record(client: &Client<'_>, number: usize, size: usize) {
    let name = number.to_string();
    client.step(json!({"name": name})).await;
    let finish = json!({"name": name, "result": text(number, size)});
    client.call("finish", finish).await.ok();
}

fn blobs(server: &Server) -> usize {
    server.node.data.objects.lock().unwrap().len()
}

#[tokio::test]
async fn only_a_result_above_16_kib_needs_a_blob() {
    let server = server().await;
    let client = Client::started(&server).await;
    for (number, size, expected) in [
        (0, 2 << 10, 0),
        (1, INLINE_RESULT_MAX, 0),
        (2, INLINE_RESULT_MAX + 1, 1),
    ] {
        record(&client, number, size).await;
        assert_eq!(blobs(&server), expected, "{size} bytes");
        let replayed = client.step(json!({"name": number.to_string()})).await;
        assert_eq!(replayed["result"], text(number, size));
    }
}

#[tokio::test]
async fn a_list_omits_a_large_result_that_is_inline() {
    let server = server().await;
    let client = Client::started(&server).await;
    record(&client, 0, 2 << 10).await;
    let all = client.get("agents/a/steps").await.ok().json();
    assert!(all["items"][0].get("result").is_none(), "{all}");
    let one = client.get("agents/a/steps?step=0").await.ok().json();
    assert_eq!(one["items"][0]["result"], text(0, 2 << 10));
}

#[tokio::test]
async fn the_oldest_results_of_a_running_agent_leave_memory_and_still_replay() {
    let server = server().await;
    let client = Client::started(&server).await;
    for number in 0..=INLINE_RESULTS_KEPT as usize / INLINE_RESULT_MAX {
        record(&client, number, INLINE_RESULT_MAX).await;
    }
    server
        .wait_until(async |control| {
            let bytes = control.read(|s| s.agents().inline_result_bytes()).await;
            bytes < INLINE_RESULTS_KEPT - (1 << 20)
        })
        .await;
    assert!(blobs(&server) > 0);
    for number in 0..10 {
        let replayed = client.step(json!({"name": number.to_string()})).await;
        assert_eq!(replayed["result"], text(number, INLINE_RESULT_MAX));
    }
}
