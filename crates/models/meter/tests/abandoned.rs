//! Calls whose program disconnects.

use std::rc::Rc;

use http_body_util::BodyExt;
use hyper::{Request, Response};
use prism_meter::{AbandonedReply, BoxedBody};
use prism_types::model::{CallMetering, NanoUsd};
use tokio::sync::{Notify, oneshot};

use crate::kit::{
    CHAT, COST, DONE, REPLY, Rig, TEXT, USAGE, chat, next_chunk, post, reply, run, streamed,
};

const STREAM: &str = r#"{"model":"m","stream":true,"max_tokens":50}"#;
const LONG_STREAM: &str = r#"{"model":"m","stream":true,"max_tokens":90000}"#;
const STOP: &str = "data: {\"choices\":[{\"finish_reason\":\"stop\"}]}\n\n";

/// Disconnects once the server has the request. Returns the server's way to respond.
async fn leave_before_response(
    rig: &Rig,
    (api, request): (usize, Request<BoxedBody>),
    abandoned: &AbandonedReply<'static>,
) -> oneshot::Sender<Response<BoxedBody>> {
    let ((respond, response), delivered) = (oneshot::channel(), Rc::new(Notify::new()));
    let (signal, mut response) = (delivered.clone(), Some(response));
    let send = async move |request: Request<BoxedBody>| {
        request.collect().await?;
        signal.notify_one();
        Ok(response.take().unwrap().await?)
    };
    tokio::select! {
        _ = rig.meter.call(api, request, send, abandoned) => panic!("the server has not responded"),
        () = delivered.notified() => respond,
    }
}

/// Disconnects after the reply's `start`, which the server follows with `rest`.
async fn leave_during_reply(rig: &Rig, body: &str, start: &str, rest: &str) {
    let ((feed, response), abandoned) = (streamed(), AbandonedReply::default());
    feed.send(start);
    feed.send(rest);
    let mut response = Some(response);
    let send = async move |request: Request<BoxedBody>| {
        request.collect().await?;
        Ok(response.take().unwrap())
    };
    let mut response = rig.meter.call(0, chat(body), send, &abandoned).await;
    assert_eq!(next_chunk(&mut response).await, start);
    drop(response);
    abandoned.finish().await;
}

fn outcome(rig: &Rig) -> (CallMetering, u64) {
    let call = rig.only_record().0;
    (call.metering, call.tokens.output)
}

#[test]
fn a_request_without_streaming_gets_its_reported_usage() {
    run(async {
        let (rig, abandoned) = (Rig::unlimited(false).await, AbandonedReply::default());
        let respond = leave_before_response(&rig, (0, chat(CHAT)), &abandoned).await;
        assert!(rig.records().is_empty() && respond.send(reply(200, REPLY)).is_ok());
        abandoned.finish().await;
        let (call, spent) = rig.only_record();
        assert_eq!((call.metering, spent.cost), (CallMetering::Reported, COST));
        assert!(call.message.unwrap().contains("disconnected"));
    });
}

#[test]
fn the_rest_of_a_generated_reply_is_read_for_its_usage() {
    run(async {
        let (start, rest) = REPLY.split_at(9);
        for (body, start, rest) in [
            (CHAT, start, rest),
            (STREAM, &format!("{TEXT}{STOP}"), &format!("{USAGE}{DONE}")),
        ] {
            let rig = Rig::unlimited(false).await;
            leave_during_reply(&rig, body, start, rest).await;
            assert_eq!(outcome(&rig), (CallMetering::Reported, 3));
        }
    });
}

#[test]
fn a_stream_without_a_limit_is_not_read_on_and_is_charged_for_unseen_output() {
    run(async {
        let rig = Rig::unlimited(false).await;
        leave_during_reply(&rig, STREAM, TEXT, &format!("{USAGE}{DONE}")).await;
        assert_eq!(outcome(&rig), (CallMetering::Estimated, 50));
    });
}

#[test]
fn a_stream_without_a_limit_or_a_response_is_cancelled() {
    run(async {
        let gemini = post("/v1beta/models/m:streamGenerateContent", "{}");
        for request in [(0, chat(STREAM)), (2, gemini)] {
            let (rig, abandoned) = (Rig::unlimited(false).await, AbandonedReply::default());
            let respond = leave_before_response(&rig, request, &abandoned).await;
            assert!(respond.is_closed());
            assert_eq!(outcome(&rig).0, CallMetering::Estimated);
        }
    });
}

#[test]
fn a_request_that_outlasts_its_run_counts_as_its_maximum_output() {
    run(async {
        let (rig, abandoned) = (Rig::unlimited(false).await, AbandonedReply::default());
        let _respond = leave_before_response(&rig, (0, chat(CHAT)), &abandoned).await;
        rig.meter.close().await;
        drop(abandoned);
        assert_eq!(outcome(&rig), (CallMetering::Estimated, 50));
    });
}

#[test]
fn a_stream_under_a_limit_is_read_on_for_its_reported_usage() {
    run(async {
        let rig = Rig::limited().await;
        let rest = format!("{TEXT}{STOP}{}{DONE}", USAGE.replace(":3", ":70000"));
        leave_during_reply(&rig, LONG_STREAM, TEXT, &rest).await;
        assert_eq!(outcome(&rig), (CallMetering::Reported, 70_000));
    });
}

#[test]
fn a_stream_under_a_limit_counts_as_its_reservation_if_its_usage_never_arrives() {
    run(async {
        for run_ends in [true, false] {
            let (rig, abandoned) = (Rig::limited().await, AbandonedReply::default());
            let respond = leave_before_response(&rig, (0, chat(LONG_STREAM)), &abandoned).await;
            if run_ends {
                rig.meter.close().await;
            } else {
                // The connection to the server breaks.
                drop(respond);
                abandoned.finish().await;
            }
            assert_eq!(outcome(&rig), (CallMetering::Estimated, 90_000));
            let (call, spent) = rig.only_record();
            assert!(call.tokens.input >= LONG_STREAM.len() as u64);
            assert_eq!(spent.cost, NanoUsd(call.tokens.input + 2 * 90_000));
        }
    });
}
