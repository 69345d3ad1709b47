//! Resends, waits and bad requests.

use prism_protocol::{HostCall, HostReply};
use prism_types::{Millis, Reason, Rejection};

use crate::fixture::{TestRun, response};

#[tokio::test]
async fn a_call_is_resent_unchanged_until_the_leader_answers() {
    for outage in [
        Ok(HostReply::Held),
        Err(Rejection::retryable(Reason::NotLeader, "election")),
    ] {
        let run = TestRun::start(None).await;
        run.leader.set_outage(Some(outage));
        let pending = run.send("step", r#"{"name":"a"}"#).await;
        run.leader.until(|journal| journal.calls.len() > 1).await;
        let calls = run.leader.0.borrow().calls.clone();
        assert_eq!(calls[0], calls[1]);
        run.leader.set_outage(None);
        assert_eq!(response(pending).await["state"], "RUNNING");
    }
}

#[tokio::test]
async fn a_refusal_reaches_the_program() {
    let run = TestRun::start(None).await;
    run.leader
        .set_outage(Some(Err(Rejection::new(Reason::Fenced, "replaced"))));
    assert_eq!(run.call("start", "").await["reason"], "fenced");
}

#[tokio::test]
async fn bad_requests_do_not_reach_the_leader() {
    let run = TestRun::start(None).await;
    let huge = " ".repeat(33 << 20);
    let stream = r#"{"step":"a","attempt":1,"offset":0,"text":"x"}"#;
    for (call, body, reason) in [
        ("step", "{", "invalid"),
        ("steps", "", "not_found"),
        ("start", huge.as_str(), "too_large"),
        ("stream", stream, "wrong_state"),
    ] {
        assert_eq!(run.call(call, body).await["reason"], reason);
    }
    assert_eq!(run.leader.0.borrow().calls, [HostCall::Status]);
}

#[tokio::test]
async fn a_leader_that_encrypts_gets_the_result_unchanged_with_the_secrets() {
    let run = TestRun::start(None).await;
    run.leader
        .0
        .send_modify(|journal| journal.supports_turns = true);
    run.begin("a", None).await;
    run.call("finish", r#"{"name":"a","result":"secret"}"#)
        .await;
    let journal = run.leader.0.borrow();
    let Some(HostCall::Program(call)) = journal.calls.last() else {
        panic!("{:?}", journal.calls);
    };
    assert!(
        serde_json::to_string(call)
            .unwrap()
            .contains(r#""result":"secret""#)
    );
    assert_eq!(journal.secrets, [b"secret"]);
}

#[tokio::test]
async fn the_sandbox_learns_a_replaced_secret_that_the_program_reads_back() {
    let run = TestRun::start(None).await;
    let secrets =
        [&b"secret"[..], b"replaced"].map(|it| prism_protocol::RedactedBytes(it.to_vec().into()));
    let reply = Box::new(prism_api::agent::AgentReply::Done);
    run.leader
        .set_outage(Some(Ok(HostReply::Unmasked(reply, secrets.into()))));
    run.call("wait", r#"{"steps":["a"]}"#).await;
    assert_eq!(*run.sandbox.added_secrets.borrow(), [b"replaced"]);
}

#[tokio::test]
async fn an_older_leader_gets_no_turn_that_it_would_ignore() {
    let run = TestRun::start(None).await;
    let reply = run
        .call("stash", r#"{"number":1,"state":1,"turn":{}}"#)
        .await;
    assert_eq!(reply["reason"], "unsupported");
}

#[tokio::test]
async fn finish_returns_the_masked_result_that_an_older_leader_gets() {
    let run = TestRun::start(None).await;
    run.begin("a", None).await;
    let step = run
        .call("finish", r#"{"name":"a","result":"secret"}"#)
        .await;
    assert_eq!(step["result"], "******");
}

#[tokio::test]
async fn a_wait_ends_at_its_timeout() {
    let run = TestRun::start(None).await;
    run.call("step", r#"{"name":"a","receive":{},"wait":false}"#)
        .await;
    let step = run.call("wait", r#"{"steps":["a"],"timeout":"2ms"}"#).await;
    assert_eq!(step["state"], "WAITING");
}

#[tokio::test]
async fn an_idle_run_is_suspended_with_its_usage_and_directory() {
    let run = TestRun::start(Some(Millis(1))).await;
    run.write("asleep");
    let _pending = run.send("step", r#"{"name":"a","receive":{}}"#).await;
    for call in [
        HostCall::Usage { cpu: Millis(7) },
        HostCall::Suspend {
            awaited: vec!["a".into()],
        },
    ] {
        run.leader
            .until(|journal| journal.calls.contains(&call))
            .await;
    }
    assert_eq!(run.recover().await, "asleep");
}

#[tokio::test]
async fn a_finish_above_the_body_limit_closes_its_step() {
    let run = TestRun::start(None).await;
    run.begin("a", Some(true)).await;
    let body = format!(r#"{{"result":"{}","name":"a"}}"#, "x".repeat(32 << 20));
    assert_eq!(run.call("finish", body).await["name"], "a");
    let calls = run.leader.0.borrow().calls.clone();
    assert!(
        calls
            .iter()
            .any(|call| matches!(call, HostCall::Oversized(_)))
    );
    run.begin("b", Some(true)).await;
}

#[tokio::test]
async fn finish_returns_the_result_that_the_leader_does_not_send_back() {
    let run = TestRun::start(None).await;
    run.begin("a", None).await;
    let step = run.call("finish", r#"{"name":"a","result":7}"#).await;
    assert_eq!(step["result"], 7);
}
