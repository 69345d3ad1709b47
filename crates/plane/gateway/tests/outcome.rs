//! Tests that `not_applied` is never reported for a request that may have been applied.

use crate::harness;

use std::net::SocketAddr;
use std::sync::Arc;

use harness::{HttpResponse, Request, Server, config, http, without_node};
use prism_api::Role;
use prism_control::{LeaderState, LeaderWatch};
use prism_gateway::{Gateway, GatewayDeps, ServerDialer, ServerStream, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn follower(of: &Server, seats: LeaderWatch, reach: Option<ServerDialer>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let store = of.control.store().clone();
    let deps = GatewayDeps {
        leader_watch: seats,
        store,
        dialer: reach,
        streams: None,
    };
    let gateway = Gateway::new(address, deps, config(), of.stop.clone());
    tokio::spawn(serve(listener, gateway));
    address
}

fn by_tcp() -> ServerDialer {
    Arc::new(|address| {
        Box::pin(async move {
            let address: SocketAddr = address.parse().map_err(std::io::Error::other)?;
            Ok(Box::new(TcpStream::connect(address).await?) as Box<dyn ServerStream>)
        })
    })
}

/// Asks a follower. The leader's answer is lost, and `next` leads from then on.
async fn lose_answer(leader: &Server, request: Request, next: LeaderState) -> HttpResponse {
    let (seat, seats) = LeaderWatch::new();
    let between = TcpListener::bind("127.0.0.1:0").await.unwrap();
    seat.send_replace(LeaderState::Remote(
        between.local_addr().unwrap().to_string(),
    ));
    let address = follower(leader, seats, Some(by_tcp())).await;
    let token = leader.token(Role::Admin).await;
    let lose = async {
        let (mut from, _) = between.accept().await.unwrap();
        let mut to = TcpStream::connect(leader.address).await.unwrap();
        let (mut back, mut forth) = to.split();
        tokio::select! {
            _ = tokio::io::copy(&mut from, &mut forth) => panic!("the follower has hung up"),
            _ = back.read_u8() => seat.send_replace(next),
        };
    };
    let request = request.header("idempotency-key", "k").token(&token);
    tokio::join!(http::send(address, request), lose).0
}

/// The same of a change that the leader makes.
async fn change_unanswered(leader: &Server, next: LeaderState) -> HttpResponse {
    let (path, token) = ("/api/v1/namespaces/lab", leader.token(Role::Viewer).await);
    let answer = lose_answer(leader, Request::put(path, "{}"), next).await;
    leader.send(Request::get(path).token(&token)).await.ok();
    answer
}

#[track_caller]
fn is_in_doubt(answer: &HttpResponse) {
    let said = answer.text();
    assert_eq!(answer.status, 503, "{said}");
    assert_eq!(answer.json()["outcome"], "unknown", "{said}");
    assert!(!said.contains("nothing was changed"), "{said}");
}

#[tokio::test]
async fn the_next_leader_gives_the_answer_that_was_lost() {
    let leader = without_node(config()).await;
    let next = LeaderState::Remote(leader.address.to_string());
    assert_eq!(
        change_unanswered(&leader, next).await.ok().json()["name"],
        "lab"
    );
}

#[tokio::test]
async fn a_follower_that_has_become_the_leader_gives_the_answer_that_was_lost() {
    let leader = without_node(config()).await;
    let next = LeaderState::Local(leader.control.clone());
    assert_eq!(
        change_unanswered(&leader, next).await.ok().json()["name"],
        "lab"
    );
}

#[tokio::test]
async fn a_lost_answer_stays_unknown_when_no_leader_takes_the_request_again() {
    let after =
        async |next| is_in_doubt(&change_unanswered(&without_node(config()).await, next).await);
    let other = without_node(config()).await;
    let refuses = follower(&other, LeaderWatch::new().1, None).await;
    tokio::join!(
        after(LeaderState::Unknown),
        after(LeaderState::Remote("unreachable".to_owned())),
        after(LeaderState::Remote(refuses.to_string())),
    );
}

#[tokio::test]
async fn a_request_that_reached_no_leader_was_not_applied() {
    let server = without_node(config()).await;
    let (seat, seats) = LeaderWatch::new();
    seat.send_replace(LeaderState::Remote("unreachable".to_owned()));
    let address = follower(&server, seats, Some(by_tcp())).await;
    let put = Request::put("/api/v1/namespaces/lab", "{}").header("idempotency-key", "k");
    assert_eq!(
        http::send(address, put).await.json()["outcome"],
        "not_applied"
    );
}

#[tokio::test]
async fn a_body_that_breaks_off_is_not_handed_on() {
    let server = without_node(config()).await;
    let (seat, seats) = LeaderWatch::new();
    seat.send_replace(LeaderState::Remote("unreachable".to_owned()));
    let address = follower(&server, seats, Some(by_tcp())).await;
    let whole = Request::put("/api/v1/namespaces/lab", r#"{"instances": 3}"#).bytes();
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&whole[..whole.len() - 3]).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut said = String::new();
    stream.read_to_string(&mut said).await.unwrap();
    assert!(said.starts_with("HTTP/1.1 400"), "{said}");
}

#[tokio::test]
async fn input_is_not_sent_to_the_next_leader_too() {
    let leader = without_node(config()).await;
    let input = Request::post("/api/v1/sandboxes/box/execs/e/input", "one line");
    let answer = lose_answer(
        &leader,
        input,
        LeaderState::Remote(leader.address.to_string()),
    )
    .await;
    answer.error_with(504, "unknown");
}

#[tokio::test]
async fn health_without_a_leader_succeeds_only_if_always_is_true() {
    let server = without_node(config()).await;
    let (_sender, leader) = LeaderWatch::new();
    let address = follower(&server, leader, None).await;
    for (query, status) in [
        ("always=false", 503),
        ("x=always", 503),
        ("always", 200),
        ("x=1&always=true", 200),
    ] {
        let response = http::send(address, Request::get(&format!("/health?{query}"))).await;
        assert_eq!(response.status, status, "{query}");
    }
}
