//! Archiving drops the oldest fork points by count and by the disk quota.

use prism_agents::limits::{FORK_POINTS_KEPT, TURNS_IN_MEMORY};
use prism_api::Role;
use prism_gateway_kit::{Server, server};
use prism_state::State;
use serde_json::json;

use super::Client;

/// Waits until the only agent has lost its first point, and returns the range of the archived ones.
async fn trimmed_points(server: &Server) -> (u64, u64) {
    let range = |s: &State| {
        let agent = s.agents().agents().next()?;
        let archive = s.agents().turn_archives(agent.id).last()?;
        Some((archive.points?.first, archive.last)).filter(|(first, _)| *first > 1)
    };
    server
        .wait_until(|control| async move { control.read(range).await.is_some() })
        .await;
    server.control.read(range).await.expect("a range")
}

#[tokio::test]
async fn only_the_newest_points_are_kept() {
    let server = server().await;
    let client = Client::started(&server).await;
    let (kept, batch) = (FORK_POINTS_KEPT as u64, u64::from(TURNS_IN_MEMORY));
    for number in 1..=kept + batch {
        client.open_turn(number, json!(number)).await;
        client.close_turn(number).await;
    }
    let (first, last) = trimmed_points(&server).await;
    assert_eq!(last - first + 1, kept);
    client.fork(json!({"name": "b", "at": 1})).await.error(404);
    let oldest_certain = batch + 1;
    let request = json!({"name": "b", "at": oldest_certain});
    client.fork(request).await.ok();
    assert_eq!(client.state_of("b").await, oldest_certain);
}

#[tokio::test]
async fn points_keep_no_more_replaced_states_than_the_disk_quota_has_room_for() {
    let server = server().await;
    let client = Client::started(&server).await;
    let admin = Client {
        server: &server,
        token: server.token(Role::Admin).await,
    };
    let quota = json!({"disk": "1Mi"});
    admin.put("namespaces/default", quota).await.ok();
    let state = |number: u64| format!("{number:02}").repeat(150_000);
    for number in 1..=u64::from(TURNS_IN_MEMORY) {
        client.open_turn(number, json!(number)).await;
        let end = json!({"fiber": "calls", "number": number, "state": state(number), "turn": {}});
        client.call("stash", end).await.ok();
    }
    // Three replaced states fit. The agent itself keeps the newest.
    let (first, last) = trimmed_points(&server).await;
    assert_eq!(last - first, 3);
    client.fork(json!({"name": "b", "at": first})).await.ok();
    assert!(client.state_of("b").await == state(first));
}
