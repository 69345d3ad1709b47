//! Giving a fork the original's later messages, which needs consent to their effects.

use prism_gateway_kit::{HttpResponse, server};
use serde_json::{Value, json};

use super::{Client, each};

impl Client<'_> {
    async fn plan(&self) -> Value {
        self.read("agents/a/fork?at=1").await
    }

    async fn resend(&self, consent: &Value) -> HttpResponse {
        let body = json!({"name": "b", "at": 1, "resend": true, "consent": consent});
        self.fork(body).await
    }
}

#[tokio::test]
async fn the_plan_lists_later_effects_and_no_waits() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=2).await;
    client.open_turn(3, json!("open")).await;
    for (kind, action) in [
        ("get", json!({"key": "k"})),
        ("set", json!({"key": "k", "value": 1})),
    ] {
        let name = format!("calls/{kind}");
        client.step(json!({"name": name, kind: action})).await;
    }
    let plan = client.plan().await;
    let turns = &plan["turns"];
    assert_eq!(each(turns, "state"), json!(["COMPLETED", null]));
    assert_eq!(each(&turns[0]["effects"], "name"), json!(["calls/pay-2"]));
    assert_eq!(each(&turns[1]["effects"], "kind"), json!(["set"]));
    assert_eq!(plan["complete"], true);
}

#[tokio::test]
async fn resending_is_refused_without_the_plans_consent() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=2).await;
    let of_another_turn = client.read("agents/a/fork?at=2").await["consent"].take();
    for consent in [Value::Null, json!("yes"), of_another_turn] {
        let error = client.resend(&consent).await.error(409);
        assert_eq!(error["details"]["field"], "consent");
    }
    client.get("agents/b").await.error(404);
}

#[tokio::test]
async fn a_fork_gets_only_the_messages_that_its_plan_listed() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=3).await;
    let consent = client.plan().await["consent"].take();
    client.serve_turns(4..=4).await;
    let body = json!({
        "name": "b", "at": 1, "resend": true, "consent": consent, "message": {"body": "new"},
    });
    assert_eq!(client.fork(body).await.ok().json()["resent"], 2);
    let mail = json!(client.mail_of_fork().await);
    assert_eq!(each(&mail, "body"), json!([2, 3, "new"]));
    assert_eq!(each(&mail, "subject"), json!(["chat", "chat", null]));
}

#[tokio::test]
async fn a_new_effect_of_the_open_turn_ends_the_consent() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    client.open_turn(2, json!(2)).await;
    let before = client.plan().await["consent"].take();
    client.local_step("calls/pay").await;
    client.resend(&before).await.error(409);
    let after = client.plan().await["consent"].take();
    client.close_turn(2).await;
    client.resend(&after).await.ok();
}

#[tokio::test]
async fn the_plan_admits_steps_that_are_no_longer_recorded() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    client.open_turn(2, json!(2)).await;
    for index in 0..52 {
        client.local_step(&format!("calls/pay-{index}")).await;
    }
    client.close_turn(2).await;
    client.open_turn(3, json!(3)).await;
    client.local_step("calls/loop/pay").await;
    let inner = json!({"fiber": "calls/loop", "number": 1, "state": 1});
    client.call("stash", inner).await.ok();
    let while_open = client.plan().await;
    client.close_turn(3).await;
    for plan in [while_open, client.plan().await] {
        assert_eq!(each(&plan["turns"], "unlisted_steps"), json!([2, 0]));
        assert_eq!(each(&plan["turns"], "complete"), json!([false, false]));
        assert_eq!(plan["complete"], false);
    }
}

#[tokio::test]
async fn a_message_that_was_not_kept_prevents_resending() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.serve_turns(1..=1).await;
    client.open_turn(2, json!("x".repeat(64 << 10))).await;
    client.close_turn(2).await;
    let plan = client.plan().await;
    assert!(plan["consent"].is_null() && plan["obstacle"].to_string().contains("turn 2"));
    let error = client.resend(&Value::Null).await.error(409);
    assert_eq!(error["reason"], "wrong_state");
}

#[tokio::test]
async fn own_messages_are_resent_only_if_the_fork_would_not_send_them() {
    let server = server().await;
    let client = Client::started(&server).await;
    client.open_turn(1, json!(1)).await;
    for number in 1..=2 {
        let send = json!({"to": "a", "body": format!("from turn {number}")});
        client
            .step(json!({"name": "calls/next", "send": send}))
            .await;
        client.close_turn(number).await;
        client.read_message(number + 1).await;
    }
    let plan = client.plan().await;
    assert_eq!(each(&plan["turns"], "resent"), json!([true, false]));
    client.resend(&plan["consent"]).await.ok();
    let mail = json!(client.mail_of_fork().await);
    assert_eq!(each(&mail, "body"), json!(["from turn 1"]));
}
