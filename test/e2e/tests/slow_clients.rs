//! Tests that slow, idle or numerous clients cannot block others. Uses the real timeouts; the gateway's tests cover disconnection
//! with short ones.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use prism_e2e::{RejectionChecker, Server, TIMEOUT};
use prism_test_kit::every_test;
use serde_json::json;

every_test!(long);

fn connect(server: &Server) -> TcpStream {
    let stream = TcpStream::connect(&server.api().address).expect("it listens");
    stream
        .set_read_timeout(Some(TIMEOUT))
        .expect("a timeout can be set");
    stream
}

#[test]
fn two_thousand_idle_connections_do_not_block_other_clients() {
    let server = Server::start();
    let mut checker = RejectionChecker::new(&server);
    let mut idle = Vec::new();
    for round in 0..20 {
        for n in 0..100 {
            // This process may run out of file descriptors first, which is fine.
            if let Ok(mut stream) = TcpStream::connect(&server.api().address) {
                let partial = match n % 3 {
                    0 => "",
                    1 => "GET /health HTTP/1.1\r\nx: ",
                    _ => "POST /api/v1/jobs HTTP/1.1\r\ncontent-length: 5\r\n",
                };
                // The server may have evicted the connection already.
                let _ = stream.write_all(partial.as_bytes());
                idle.push(stream);
            }
            if idle.len() > 800 {
                idle.drain(..100).for_each(drop);
            }
        }
        checker.rejects("GET", "/api/v1/jobs/none", b"", 404, "none");
        assert!(round < 20);
    }
    checker.finish(20);
}

#[test]
fn slow_bodies_do_not_block_other_clients() {
    let server = Server::start();
    let token = server.api().token.clone().expect("dev makes a token");
    let mut slow = Vec::new();
    for bytes in [100, 50_000, 20 << 20, 20 << 20] {
        for _ in 0..10 {
            let mut stream = connect(&server);
            let head = format!(
                "POST /api/v1/jobs HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {token}\r\ncontent-length: {bytes}\r\n\r\n{{"
            );
            stream.write_all(head.as_bytes()).expect("it reads");
            slow.push(stream);
        }
    }
    // Ordinary requests are still served promptly.
    let started = Instant::now();
    for _ in 0..20 {
        let body = json!({"job": "A"});
        let error = server.api().post("/api/v1/jobs", &body).expect(400).json();
        assert!(
            error["message"].as_str().is_some_and(|m| m.contains("job")),
            "{error}"
        );
    }
    assert!(started.elapsed() < TIMEOUT);
    // A large body is still read too.
    let large = format!("{{\"job\": \"A\", \"x\": \"{}\"}}", "x".repeat(20 << 20));
    let response = server
        .api()
        .try_send("POST", "/api/v1/jobs", &[], large.as_bytes());
    let status = response.map_or(0, |a| a.status);
    assert_eq!(status, 400);
    drop(slow);
    server.api().get("/health").expect(200);
    server.place.assert_no_panic();
}

#[test]
fn a_request_sent_one_byte_at_a_time_is_served() {
    let server = Server::start();
    let mut stream = connect(&server);
    stream.set_nodelay(true).expect("a socket option");
    for byte in b"GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n" {
        stream.write_all(&[*byte]).expect("it reads");
        std::thread::sleep(Duration::from_millis(2));
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    let server = Server::start();
    let mut stream = connect(&server);
    let one = "GET /nothing HTTP/1.1\r\nhost: x\r\nx-request-id: ";
    let all: String = (0..200).map(|n| format!("{one}r{n}\r\n\r\n")).collect();
    let last = "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    stream.write_all((all + last).as_bytes()).expect("it reads");
    let mut responses = String::new();
    stream.read_to_string(&mut responses).expect("answers");
    let ids: Vec<&str> = responses
        .lines()
        .filter_map(|l| l.strip_prefix("x-request-id: r"))
        .collect();
    let expected: Vec<String> = (0..200).map(|n: u32| n.to_string()).collect();
    assert_eq!(ids, expected);
}
