//! Fuzzes the API port, in plaintext on loopback and over TLS.

use prism_fuzz::{Rng, mutated};
use prism_pki::connect_unverified;

use super::net::{Tally, client_hello, connect_tls, exchange, run_cases, send_tcp};
use super::site::TestServers;

/// Number of mutated streams per kind and round.
const STREAMS: usize = 250;

/// Seed requests that use a read-only token.
fn requests(servers: &TestServers) -> Vec<Vec<u8>> {
    let (host, token) = (servers.api, &servers.viewer);
    let head = format!("host: {host}\r\nauthorization: Bearer {token}\r\n");
    let body = r#"{"job": "fuzz", "command": ["true"]}"#;
    let length = body.len();
    let json = "content-type: application/json\r\n";
    let texts = [
        format!("GET /health HTTP/1.1\r\n{head}\r\n"),
        format!("GET /api/v1/jobs?limit=5&label=a%3Db HTTP/1.1\r\n{head}connection: close\r\n\r\n"),
        format!("POST /api/v1/jobs HTTP/1.1\r\n{head}{json}content-length: {length}\r\n\r\n{body}"),
        format!(
            "POST /api/v1/sandboxes HTTP/1.1\r\n{head}{json}transfer-encoding: chunked\r\n\r\n2\r\n{{}}\r\n0\r\n\r\n"
        ),
        format!("GET /metrics HTTP/1.1\r\n{head}\r\nGET /openapi.json HTTP/1.1\r\n{head}\r\n"),
        format!(
            "PUT /api/v1/namespaces/x HTTP/1.1\r\n{head}{json}idempotency-key: a\r\ncontent-length: 2\r\n\r\n{{}}"
        ),
    ];
    texts.into_iter().map(String::into_bytes).collect()
}

/// Requests whose head or body is, or claims to be, far too large.
fn oversized_requests(servers: &TestServers) -> Vec<Vec<u8>> {
    let head = format!(
        "host: {}\r\nauthorization: Bearer {}\r\n",
        servers.api, servers.viewer
    );
    let long = "x".repeat(1 << 20);
    let texts = [
        format!("GET /{long} HTTP/1.1\r\n{head}\r\n"),
        format!("GET /health HTTP/1.1\r\n{head}x: {long}\r\n\r\n"),
        format!("GET /health HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(200)),
        format!("POST /api/v1/jobs HTTP/1.1\r\n{head}content-length: 99999999999\r\n\r\n{long}"),
        format!("POST /api/v1/jobs HTTP/1.1\r\nhost: x\r\ncontent-length: 1048576\r\n\r\n{long}"),
    ];
    texts.into_iter().map(String::into_bytes).collect()
}

/// Fails if any response indicates a server bug or a created resource.
fn check_response(response: &[u8]) -> Result<(), String> {
    let text = String::from_utf8_lossy(response);
    let statuses = text.split("HTTP/1.1 ").skip(1);
    for status in statuses.filter_map(|s| s.get(..3)) {
        if matches!(status, "500" | "501" | "502" | "201" | "202") {
            return Err(format!("an answer of status {status}: {text:.300}"));
        }
    }
    Ok(())
}

pub async fn plaintext(servers: &TestServers, round: u64) -> Tally {
    let mut rng = Rng::new(100 + round);
    let seeds = requests(servers);
    let mut cases: Vec<Vec<u8>> = (0..STREAMS).map(|_| mutated(&mut rng, &seeds)).collect();
    cases.extend(seeds.iter().map(|s| s[..rng.below(s.len())].to_vec()));
    cases.extend(oversized_requests(servers));
    // One request truncated in its head, and one in its body.
    cases.push(seeds[0][..20].to_vec());
    cases.push(seeds[2][..seeds[2].len() - 4].to_vec());
    let api = servers.api;
    run_cases(cases, move |bytes| async move {
        check_response(&send_tcp(api, bytes).await?)
    })
    .await
}

/// Sends malformed handshakes and plaintext to the TLS port, then mutated requests after a valid handshake.
pub async fn tls(servers: &TestServers, round: u64) -> Tally {
    let mut rng = Rng::new(200 + round);
    let config = connect_unverified().expect("it knows TLS 1.3");
    let hello = client_hello(&config, b"http/1.1");
    let seeds = [vec![hello.clone()], requests(servers)].concat();
    let mut cases: Vec<Vec<u8>> = (0..STREAMS)
        .map(|_| mutated(&mut rng, &seeds[..1 + plaintext_seed_count(round)]))
        .collect();
    cases.extend(
        (0..hello.len())
            .step_by(16)
            .map(|len| hello[..len].to_vec()),
    );
    let address = servers.tls;
    let mut tally = run_cases(cases, move |bytes| async move {
        let response = send_tcp(address, bytes).await?;
        match response.starts_with(b"HTTP/1.1 ") {
            // The only plaintext response allowed is the hint to use TLS.
            true if !response.starts_with(b"HTTP/1.1 400 ") => Err("an answer in the clear".into()),
            _ => Ok(()),
        }
    })
    .await;
    let inner: Vec<Vec<u8>> = (0..STREAMS / 3)
        .map(|_| mutated(&mut rng, &seeds[1..]))
        .collect();
    tally += run_cases(inner, move |bytes| {
        let config = config.clone();
        async move {
            let stream = connect_tls(address, &config, b"").await;
            let stream = stream.map_err(|error| format!("no hands are shaken: {error}"))?;
            check_response(&exchange(stream, &bytes).await?)
        }
    })
    .await;
    tally
}

/// Number of plaintext request seeds to mix in. The first round mutates only the handshake.
fn plaintext_seed_count(round: u64) -> usize {
    usize::try_from(round * 3).unwrap_or(0)
}
