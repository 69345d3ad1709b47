//! Admission, also while the hub is away.

use prism_meter::{CallDecision, CallHeld, CallRequest, ToHub};
use prism_types::model::{CallMetering, CallRefusal, NanoUsd, RefusalCause};

use crate::kit::{CHAT, COST, Hub, REPLY, Rig, STREAM, chat, grant, reply, run, streamed, text};

pub fn refuse(request: &CallRequest) -> CallDecision {
    let cause = match &*request.model {
        "fast" => RefusalCause::RateLimited,
        _ => RefusalCause::BudgetSpent,
    };
    let message = "the limit".to_owned();
    CallDecision {
        refusal: Some(CallRefusal { cause, message }),
        is_limited: true,
        ..grant(request)
    }
}

/// A meter whose first call showed that no limit applies.
async fn after_one_call() -> (Rig, Hub) {
    let rig = Rig::new(false);
    let (mut hub, _) = rig.accept().await;
    tokio::join!(rig.forward(0, chat(CHAT)), hub.grant_next());
    (rig, hub)
}

#[test]
fn the_hub_gets_the_record_and_the_totals() {
    run(async {
        let (rig, mut hub) = after_one_call().await;
        let (call, spent) = rig.only_record();
        let call = Some(Box::new(call));
        assert_eq!(
            hub.next().await,
            Some(ToHub::End {
                number: 1,
                spent,
                call
            })
        );
    });
}

#[test]
fn a_refused_call_is_not_sent_and_tells_the_client_whether_to_retry() {
    run(async {
        let rig = Rig::new(false);
        rig.accept().await.0.answer_all(refuse);
        for (body, status, header) in [
            (CHAT, 402, "x-should-retry"),
            (r#"{"model":"fast"}"#, 429, "retry-after"),
        ] {
            let response = rig.call(body, reply(200, REPLY)).await;
            assert!(response.status() == status && response.headers().contains_key(header));
            let (call, spent) = rig.records().pop().unwrap();
            assert_eq!((call.metering, spent.calls), (CallMetering::Refused, 0));
            assert_eq!(call.message.as_deref(), Some("the limit"));
        }
    });
}

#[test]
fn a_program_that_leaves_ends_its_waiting_call() {
    run(async {
        let rig = Rig::new(false);
        let (mut hub, _) = rig.accept().await;
        let call = rig.start(chat(CHAT), reply(200, REPLY));
        hub.question().await;
        call.abort();
        assert!(matches!(
            hub.next().await,
            Some(ToHub::End {
                number: 1,
                call: None,
                ..
            })
        ));
    });
}

#[test]
fn a_new_hub_learns_the_totals_and_open_calls_and_is_asked_again() {
    run(async {
        let ((rig, mut hub), (_feed, response)) = (after_one_call().await, streamed());
        let _open = tokio::join!(rig.call(STREAM, response), hub.grant_next());
        let waiting = rig.start(chat(CHAT), reply(200, REPLY));
        let held = hub.question().await.number;
        hub.say(&CallHeld { held }).await;
        drop(hub);
        let (mut hub, snapshot) = rig.accept().await;
        let open = Vec::from_iter(snapshot.open.iter().map(|it| it.number));
        assert_eq!((snapshot.spent.cost, open), (COST, vec![2]));
        let question = hub.question().await;
        assert!(question.number > snapshot.last_call);
        hub.say(&refuse(&question)).await;
        assert_eq!(waiting.await.unwrap().status(), 402);
    });
}

#[test]
fn without_a_limit_calls_continue_at_the_last_price_while_the_hub_is_away() {
    run(async {
        let (mut rig, hub) = after_one_call().await;
        drop((hub, rig.listener.take()));
        assert_eq!(rig.forward(0, chat(CHAT)).await.0, 200);
        assert_eq!(rig.records().pop().unwrap().1.cost, NanoUsd(2 * COST.0));
    });
}

#[test]
fn only_a_call_that_a_frozen_hub_has_not_held_is_sent_without_its_answer() {
    run(async {
        let ((holding, mut hub), (frozen, _frozen_hub)) =
            (after_one_call().await, after_one_call().await);
        let held = holding.start(chat(CHAT), reply(200, REPLY));
        let question = hub.question().await;
        hub.say(&CallHeld {
            held: question.number,
        })
        .await;
        // This call starts later, so the other's deadline has passed when it returns.
        assert_eq!(
            text(frozen.call(CHAT, reply(200, REPLY)).await).await,
            REPLY
        );
        hub.say(&refuse(&question)).await;
        assert_eq!(held.await.unwrap().status(), 402);
    });
}

#[test]
fn closing_settles_open_calls_once_and_refuses_new_ones() {
    run(async {
        let ((rig, mut hub), (_feed, response)) = (after_one_call().await, streamed());
        let open = tokio::join!(rig.call(STREAM, response), hub.grant_next());
        assert!(prism_fs::is_locked(&rig.segments()[0]));
        tokio::join!(rig.meter.close(), async move {
            assert!(matches!(
                hub.next().await,
                Some(ToHub::End {
                    number: 2,
                    call: Some(_),
                    ..
                })
            ));
            assert_eq!(hub.next().await, None);
        });
        drop(open);
        assert_eq!(rig.forward(0, chat(CHAT)).await.0, 503);
        assert_eq!(rig.records().len(), 2);
        assert!(!prism_fs::is_locked(&rig.segments()[0]));
    });
}
