//! What the program gets, and what the call costs.

use std::io::Write;

use http_body_util::BodyExt;
use hyper::{Request, Response};
use prism_meter::{AbandonedReply, BoxedBody};
use prism_types::model::{CallMetering, NanoUsd};

use crate::kit::{
    CHAT, COST, DONE, KEY, REPLY, Rig, STREAM, TEXT, USAGE, chat, compress, next_chunk, post,
    reply, run, streamed, text,
};

fn encoded(mut response: Response<BoxedBody>, encoding: &str) -> Response<BoxedBody> {
    response
        .headers_mut()
        .insert("content-encoding", encoding.parse().unwrap());
    response
}

#[test]
fn a_call_is_settled_once_and_before_its_last_byte() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let mut response = rig.call(CHAT, reply(200, REPLY)).await;
        assert_eq!(next_chunk(&mut response).await, REPLY);
        let (call, spent) = rig.only_record();
        assert_eq!(
            (call.metering, call.cost, spent.cost),
            (CallMetering::Reported, Some(COST), COST)
        );
        assert_eq!(
            (&*call.server, call.response_model.as_deref()),
            ("api.openai.com:443", Some("m-1"))
        );
        assert_eq!((call.first_token_us, call.bodies), (None, None));
        drop(response);
        rig.only_record();
    });
}

#[test]
fn a_stream_passes_at_once_without_its_usage_and_is_settled_at_its_last_event() {
    run(async {
        let (rig, (feed, response)) = (Rig::unlimited(false).await, streamed());
        let mut response = rig.call(STREAM, response).await;
        feed.send(TEXT);
        assert_eq!(next_chunk(&mut response).await, TEXT);
        feed.send(USAGE);
        feed.send(DONE);
        assert_eq!(next_chunk(&mut response).await, DONE);
        let call = rig.only_record().0;
        assert_eq!(
            (call.cost, call.is_stream, call.message),
            (Some(COST), true, None)
        );
        assert!(call.first_token_us.is_some());
    });
}

#[test]
fn a_compressed_reply_is_metered_and_passes_unchanged() {
    run(async {
        let rig = Rig::unlimited(false).await;
        for encoding in ["gzip", "deflate", "zstd"] {
            let ((feed, response), bytes) = (streamed(), compress(encoding, REPLY.as_bytes()));
            let mut response = rig.call(CHAT, encoded(response, encoding)).await;
            for byte in bytes.chunks(1) {
                feed.send(byte);
                assert_eq!(next_chunk(&mut response).await, byte);
            }
            assert_eq!(
                rig.records().pop().unwrap().0.cost,
                Some(COST),
                "{encoding}"
            );
        }
        assert_eq!(rig.records().len(), 3);
    });
}

#[test]
fn a_gzipped_stream_is_decoded_without_delay_to_hide_its_usage() {
    run(async {
        let (rig, (feed, response)) = (Rig::unlimited(false).await, streamed());
        let mut response = rig.call(STREAM, encoded(response, "gzip")).await;
        assert!(!response.headers().contains_key("content-encoding"));
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        for (sent, expected) in [(TEXT.to_owned(), TEXT), (format!("{USAGE}{DONE}"), DONE)] {
            encoder.write_all(sent.as_bytes()).unwrap();
            encoder.flush().unwrap();
            feed.send(std::mem::take(encoder.get_mut()));
            assert_eq!(next_chunk(&mut response).await, expected);
        }
        feed.send(encoder.finish().unwrap());
        drop(feed);
        assert_eq!(text(response).await, "");
        assert_eq!(rig.only_record().0.cost, Some(COST));
    });
}

#[test]
fn a_reply_that_cannot_be_read_passes_as_unmetered() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let bomb = compress("zstd", &vec![b' '; 32 << 20]);
        for (body, encoding) in [
            (&b"<html>"[..], "identity"),
            (b"", "identity"),
            (b"this is not gzip data", "gzip"),
            (REPLY.as_bytes(), "br"),
            (&bomb, "zstd"),
        ] {
            let response = rig.call(CHAT, encoded(reply(200, body), encoding)).await;
            assert_eq!(response.collect().await.unwrap().to_bytes(), body);
            let call = rig.records().pop().unwrap().0;
            assert_eq!((call.metering, call.cost), (CallMetering::Unmetered, None));
        }
        assert_eq!(rig.records().pop().unwrap().1.unmetered, 5);
    });
}

#[test]
fn another_endpoint_is_unmetered_whatever_it_reports() {
    run(async {
        let rig = Rig::unlimited(false).await;
        assert_eq!(
            rig.forward(0, post("/v1/images/generations", CHAT)).await.0,
            200
        );
        let (call, spent) = rig.only_record();
        assert_eq!((spent.unmetered, spent.tokens()), (1, 0));
        assert!(
            call.message
                .unwrap()
                .contains("POST /v1/images/generations")
        );
    });
}

#[test]
fn an_unpriced_model_has_tokens_but_no_cost() {
    run(async {
        let rig = Rig::unlimited(false).await;
        rig.forward(0, chat(r#"{"model":"new"}"#)).await;
        let (call, spent) = rig.only_record();
        assert_eq!((call.cost, spent.unpriced, spent.tokens()), (None, 1, 13));
    });
}

#[test]
fn an_error_costs_nothing_and_does_not_reveal_the_key() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let error = format!(r#"{{"error":{{"message":"bad key {KEY}","code":"{KEY}"}}}} sk-"#);
        for (encoding, bytes) in [
            ("identity", error.clone().into()),
            ("gzip", compress("gzip", error.as_bytes())),
        ] {
            let (feed, mut response) = streamed();
            *response.status_mut() = hyper::StatusCode::UNAUTHORIZED;
            response
                .headers_mut()
                .insert("x-seen", KEY.parse().unwrap());
            bytes.chunks(7).for_each(|chunk| feed.send(chunk));
            drop(feed);
            let response = rig.call(CHAT, encoded(response, encoding)).await;
            assert_ne!(response.headers()["x-seen"], KEY);
            assert_eq!(
                text(response).await,
                error.replace(KEY, &"*".repeat(KEY.len()))
            );
        }
        let response = rig.call(CHAT, encoded(reply(500, &error), "br")).await;
        assert!(response.status() == 500 && !text(response).await.contains(KEY));
        let spent = rig.records().pop().unwrap().1;
        assert_eq!(
            (spent.calls, spent.cost, spent.unmetered),
            (3, NanoUsd(0), 0)
        );
        assert!(!format!("{:?}", rig.journal()).contains(KEY));
    });
}

#[test]
fn a_stream_that_the_server_breaks_off_is_estimated_from_its_bytes() {
    run(async {
        let (rig, (feed, response)) = (Rig::unlimited(false).await, streamed());
        let mut response = rig.call(STREAM, response).await;
        feed.send(TEXT);
        next_chunk(&mut response).await;
        feed.fail();
        assert!(response.frame().await.unwrap().is_err());
        let call = rig.only_record().0;
        assert_eq!(
            (call.metering, call.tokens.input, call.tokens.output),
            (CallMetering::Estimated, 7, 3)
        );
    });
}

#[test]
fn a_call_without_a_response_costs_its_input_only_if_the_server_got_it() {
    run(async {
        for (is_delivered, tokens) in [(false, 0), (true, 8)] {
            let rig = Rig::unlimited(false).await;
            let send = async |request: Request<BoxedBody>| {
                if is_delivered {
                    request.collect().await?;
                }
                Err("connection closed".into())
            };
            let abandoned = AbandonedReply::default();
            let response = rig.meter.call(0, chat(CHAT), send, &abandoned).await;
            assert_eq!(response.status(), 502);
            let (call, spent) = rig.only_record();
            assert_eq!((call.status, spent.tokens()), (Some(502), tokens));
        }
    });
}

#[test]
fn a_stream_is_sent_again_unchanged_only_if_the_server_rejects_the_usage_option() {
    run(async {
        let stream = format!("{TEXT}{USAGE}{DONE}");
        for (error, expected) in [("extra field stream_options", &*stream), ("long", "long")] {
            let rig = Rig::unlimited(false).await;
            let send = async |request: Request<BoxedBody>| {
                let (head, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                assert_eq!(head.headers["content-length"], body.len().to_string());
                Ok(match body == STREAM {
                    true => reply(200, &stream),
                    false => reply(422, error),
                })
            };
            let abandoned = AbandonedReply::default();
            let response = rig.meter.call(0, chat(STREAM), send, &abandoned).await;
            assert_eq!(text(response).await, expected);
            assert_eq!(rig.only_record().1.calls, 1);
        }
    });
}
