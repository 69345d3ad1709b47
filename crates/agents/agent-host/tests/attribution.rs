//! The turn and step to which the host attributes a model call.

use prism_types::agent::root_span;
use serde_json::json;

use crate::fixture::TestRun;

#[tokio::test]
async fn the_turn_and_step_are_known_without_the_leader_and_after_a_restart() {
    let run = TestRun::start(None).await;
    run.leader.0.send_modify(|it| it.supports_turns = true);
    let context = || run.host.call_context(run.config.instance);
    let root = |turn| Some(root_span(run.config.agent, turn).traceparent());
    assert_eq!((context().turn, context().parent_span), (None, root(None)));

    let receive = json!({"name": "calls/next", "receive": {}, "turn": true});
    run.call("step", receive).await;
    assert_eq!(context().parent_span, root(Some(1)));
    run.begin("calls/ask", None).await;
    let (calls, in_step) = (run.leader.0.borrow().calls.len(), context());
    assert_eq!(run.leader.0.borrow().calls.len(), calls);
    assert_eq!(
        (in_step.turn, in_step.step.as_deref()),
        (Some(1), Some("calls/ask"))
    );
    assert_ne!(in_step.parent_span, root(Some(1)));

    run.restart_daemon().await;
    // Calls wait until the host has adopted the run.
    run.call("wait", json!({"steps": ["calls/next"]})).await;
    assert_eq!(context(), in_step);
    run.finish("calls/ask").await;
    assert_eq!((context().turn, context().step), (Some(1), None));

    let end = json!({"fiber": "calls", "number": 1, "state": {}, "turn": {"result": 1}});
    run.call("stash", end).await;
    assert_eq!(context().turn, None);
}
