//! Tests previews of effects on data, and the consent to a loss.

use prism_types::Scope;

use super::*;

const SHOP: &str = "/api/v1/stacks/shop";
const PREVIEW: &str = "data-impact?operation=WorkloadDelete&name=web";

fn mounting(name: &str) -> Value {
    json!({"volumes": [{"name": name, "at": "/data", "size": "1Gi", "keep": true}]})
}

async fn with_old_volume() -> TestClient {
    let client = TestClient::admin().await;
    client.deploy(mounting("old")).await;
    client
}

async fn swap(client: &TestClient) -> Value {
    let request = Request::put(
        &format!("{WEB}?accept_data_loss"),
        put_web(mounting("new")).body,
    );
    client.send(request).await.ok().json()
}

fn first(body: &Value) -> Value {
    pick(&body["data_impact"][0], "effect name")
}

#[tokio::test]
async fn a_refused_swap_creates_no_volume() {
    let client = with_old_volume().await;
    let error = client.send(put_web(mounting("new"))).await.error(409);
    assert_eq!(first(&error["details"]), json!(["abandon", "old"]));
    client.get("volumes/new").await.error(404);
}

#[tokio::test]
async fn a_plan_and_an_accepted_apply_report_the_same_loss() {
    let client = with_old_volume().await;
    let request = Request::post(&format!("{WEB}/plan"), put_web(mounting("new")).body);
    let plan = client.send(request).await.ok().json();
    assert_eq!(first(&plan), json!(["abandon", "old"]));
    assert_eq!(swap(&client).await["data_impact"], plan["data_impact"]);
}

#[tokio::test]
async fn a_rollback_to_another_volume_needs_consent() {
    let client = with_old_volume().await;
    swap(&client).await;
    client.settled().await;
    client.send(post_web("rollback", "")).await.error(409);
    client
        .send(post_web("rollback?accept_data_loss", ""))
        .await
        .ok();
}

#[tokio::test]
async fn a_removal_deletes_volumes_only_on_request() {
    let client = with_old_volume().await;
    for (volumes, effect) in [(false, "keep"), (true, "delete")] {
        let preview = client.json(&format!("{PREVIEW}&volumes={volumes}")).await;
        assert_eq!(first(&preview), json!([effect, "old"]));
    }
}

#[tokio::test]
async fn a_node_removal_names_volumes_and_their_users() {
    let client = with_old_volume().await;
    let preview = client
        .json("data-impact?operation=NodeRemove&name=n1")
        .await;
    assert_eq!(first(&preview), json!(["abandon", "old"]));
    assert_eq!(preview["data_impact"][0]["users"], json!(["workload web"]));
}

#[tokio::test]
async fn a_preview_shows_nothing_of_other_namespaces() {
    let mut client = with_old_volume().await;
    client.server.namespace("other").await;
    let scope = Scope {
        namespaces: Some(["other".parse().unwrap()].into()),
        ..Scope::default()
    };
    client.token = client.server.scoped(Role::Admin, scope).await.1;
    client
        .get(&format!("{PREVIEW}&namespace=default"))
        .await
        .error(404);
    client
        .get("data-impact?operation=NodeDrain&name=n1")
        .await
        .error(403);
}

#[tokio::test]
async fn renaming_a_service_with_an_image_volume_needs_consent() {
    let client = TestClient::new().await;
    let file = |name: &str| format!("services:\n  {name}: {{image: database, command: [serve]}}\n");
    client.send(Request::put(SHOP, file("db"))).await.ok();
    client.json("stacks/shop?wait=20s").await;
    let error = client.send(Request::put(SHOP, file("pg"))).await.error(409);
    assert_eq!(
        error["details"]["data_impact"][0]["users"][0],
        "workload shop-db"
    );
    client
        .send(Request::put(
            &format!("{SHOP}?accept_data_loss"),
            file("pg"),
        ))
        .await
        .ok();
}
