//! What the server gets.

use hyper::Request;
use prism_meter::{BoxedBody, REQUEST_BYTES_MAX};
use prism_types::model::CallMetering;

use crate::kit::{CHAT, KEY, Rig, STREAM, chat, compress, post, run, streamed, whole};

const CREDENTIALS: [&str; 4] = ["authorization", "x-api-key", "x-goog-api-key", "api-key"];

fn with(mut request: Request<BoxedBody>, name: &'static str, value: &str) -> Request<BoxedBody> {
    request.headers_mut().insert(name, value.parse().unwrap());
    request
}

#[test]
fn the_key_replaces_all_of_the_programs_credentials() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let gemini = "/v1beta/models/m:generateContent?alt=sse";
        for (api, path, value) in [
            (0, "/v1/chat/completions", format!("Bearer {KEY}")),
            (1, "/v1/messages", KEY.to_owned()),
            (2, &*format!("{gemini}&key=placeholder"), KEY.to_owned()),
        ] {
            let add = |request, name| with(request, name, "placeholder");
            let request = CREDENTIALS.into_iter().fold(post(path, CHAT), add);
            let seen = rig.forward(api, request).await.1.unwrap();
            assert_eq!(seen.headers()[CREDENTIALS[api]], value);
            assert_eq!(seen.headers()["accept-encoding"], "identity");
            assert_eq!(seen.uri(), path.trim_end_matches("&key=placeholder"));
            assert!(seen.headers().values().all(|it| it != "placeholder"));
        }
    });
}

#[test]
fn a_field_mask_cannot_hide_the_usage() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let request = post("/v1beta/models/m:generateContent", CHAT);
        let request = with(request, "x-goog-fieldmask", "candidates");
        let seen = rig.forward(2, request).await.1.unwrap();
        assert!(!seen.headers().contains_key("x-goog-fieldmask"));
    });
}

#[test]
fn a_free_request_needs_no_hub_and_has_no_record() {
    run(async {
        let rig = Rig::new(false);
        for (path, gets_key) in [("/v1/models", true), ("/health", false)] {
            let request = Request::get(path).body(whole("")).unwrap();
            let seen = rig.forward(0, request).await.1.unwrap();
            assert_eq!(seen.headers().contains_key("authorization"), gets_key);
        }
        assert!(rig.segments().is_empty());
    });
}

#[test]
fn a_compressed_request_is_sent_decoded_and_asks_for_usage() {
    run(async {
        let rig = Rig::unlimited(false).await;
        for encoding in ["gzip", "deflate", "zstd"] {
            let request = chat(compress(encoding, STREAM.as_bytes()));
            let request = with(request, "content-encoding", encoding);
            let seen = rig.forward(0, request).await.1.unwrap();
            assert!(
                seen.body()
                    .ends_with(br#""stream_options":{"include_usage":true}}"#)
            );
            assert_eq!(
                seen.headers()["content-length"],
                seen.body().len().to_string()
            );
            assert!(!seen.headers().contains_key("content-encoding"));
        }
    });
}

#[test]
fn a_truncated_compressed_request_is_not_sent_to_any_endpoint() {
    run(async {
        let rig = Rig::unlimited(false).await;
        for encoding in ["gzip", "deflate", "zstd"] {
            let bytes = compress(encoding, CHAT.as_bytes());
            for len in 1..=bytes.len() {
                let request = post("/v1/files", &bytes[..len]);
                let request = with(request, "content-encoding", encoding);
                let expected = if len < bytes.len() { 400 } else { 200 };
                let status = rig.forward(0, request).await.0;
                assert_eq!(status, expected, "{encoding}, {len} bytes");
            }
        }
    });
}

#[test]
fn a_bad_request_is_recorded_and_not_sent() {
    run(async {
        let rig = Rig::unlimited(false).await;
        let large = vec![b' '; REQUEST_BYTES_MAX + 1];
        for (request, status) in [
            (chat(r#"{"model":"a","model":"b"}"#), 400),
            (post("/v1/../admin", ""), 400),
            (post("/v1/organization/invites", ""), 403),
            (with(chat("not gzip data"), "content-encoding", "gzip"), 400),
            (with(chat(CHAT), "content-encoding", "br"), 415),
            (chat(&large), 413),
            (
                with(chat(compress("zstd", &large)), "content-encoding", "zstd"),
                413,
            ),
        ] {
            assert!(
                matches!(rig.forward(0, request).await, (got, None) if got == status),
                "{status}"
            );
            let (call, spent) = rig.records().pop().unwrap();
            assert_eq!(
                (call.metering, call.status, spent.calls),
                (CallMetering::Refused, Some(status), 0)
            );
        }
    });
}

#[test]
fn an_endless_request_is_refused_at_the_limit() {
    run(async {
        let (rig, (feed, body)) = (Rig::unlimited(false).await, streamed());
        feed.send(vec![b' '; REQUEST_BYTES_MAX]);
        feed.send(" ");
        let request = chat("").map(|_| body.into_body());
        assert_eq!(rig.forward(0, request).await.0, 413);
    });
}

#[test]
fn a_websocket_is_refused_so_that_the_client_falls_back() {
    run(async {
        let request = Request::get("/v1/responses").body(whole("")).unwrap();
        let request = with(request, "upgrade", "WebSocket");
        assert!(matches!(
            Rig::new(false).forward(0, request).await,
            (426, None)
        ));
    });
}

#[test]
fn apis_of_one_origin_are_told_apart_by_path_and_then_by_header() {
    run(async {
        let rig = Rig::new(false);
        for (request, expected) in [
            (with(post("/v1/messages", ""), "authorization", "a"), 1),
            (with(chat(""), "x-api-key", "a"), 0),
            (with(post("/v1/files", ""), "x-goog-api-key", "a"), 2),
        ] {
            assert_eq!(
                rig.meter.select(&[2, 1, 0], &request.into_parts().0),
                expected
            );
        }
    });
}
