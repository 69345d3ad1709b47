//! Tests the client against a real gateway: typed calls, streams and lost connections.

use crate::harness;
use crate::lossy;

use std::time::Duration;

use harness::{Server, server};
use lossy::{LossyProxy, Rule};
use prism_api::{ExecBody, JobKind, Role, SandboxCreate, Stream, TokenCreate};
use prism_client::{Client, ClientError, EventsQuery, ExecOutput, ListQuery, LogsQuery};
use prism_types::{InstanceState, JobState, Outcome, Reason};

pub const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn client(server: &Server, role: Role) -> Client {
    let token = server.token(role).await;
    Client::new(&format!("http://{}", server.address), Some(&token), TIMEOUT).unwrap()
}

fn sandbox_named(name: &str) -> SandboxCreate {
    SandboxCreate {
        name: Some(name.to_owned()),
        ..SandboxCreate::empty()
    }
}

pub fn argv(words: &[&str]) -> ExecBody {
    ExecBody::new(words.iter().map(ToString::to_string).collect())
}

#[tokio::test]
async fn jobs_are_submitted_listed_and_read() {
    let server = server().await;
    let client = client(&server, Role::Submitter).await;
    let job = client
        .jobs()
        .submit(r#"{"job": "a", "command": ["x"], "array": 5}"#, None)
        .await
        .unwrap();
    assert_eq!(job.kind, JobKind::Array);
    let mut rows = client.jobs().results("a", None, true).await.unwrap();
    let mut count = 0;
    while let Some(row) = rows.next().await.unwrap() {
        assert_eq!(row.index, count);
        count += 1;
    }
    assert_eq!(count, 5);
    let done = client.jobs().get(&job.id.to_string()).await.unwrap();
    assert_eq!((done.status, done.counts.done()), (JobState::Completed, 5));
    let tasks = client
        .jobs()
        .tasks(
            "a",
            &ListQuery {
                limit: Some(2),
                ..ListQuery::default()
            },
        )
        .await
        .unwrap();
    assert_eq!((tasks.items.len(), tasks.next.is_some()), (2, true));
    let logs = client
        .jobs()
        .logs(
            "a",
            &LogsQuery {
                task: Some(3),
                ..LogsQuery::default()
            },
        )
        .await
        .unwrap();
    assert_eq!(logs.offset(), Some(0));
    assert_eq!(logs.all().await.unwrap(), b"output of 3 attempt 1\n");
    for _ in 0..3 {
        client
            .jobs()
            .submit(r#"{"job": "b", "command": ["x"]}"#, None)
            .await
            .unwrap();
    }
    let all = client
        .jobs()
        .all(ListQuery {
            limit: Some(2),
            ..ListQuery::default()
        })
        .await
        .unwrap();
    assert_eq!(all.len(), 4);
}

#[tokio::test]
async fn typed_calls_cover_sweeps_nodes_and_tokens() {
    let server = server().await;
    let client = client(&server, Role::Admin).await;
    let body = r#"{"sweep": "s", "command": ["x"], "space": {"a": [1, 2]}, "objective": {"minimize": "accuracy"}}"#;
    client.sweeps().submit(body, None).await.unwrap();
    let mut rows = client.jobs().results("s", None, true).await.unwrap();
    while rows.next().await.unwrap().is_some() {}
    let sweep = client.sweeps().get("s").await.unwrap();
    assert_eq!((sweep.completed.len(), sweep.best.unwrap().index), (2, 0));
    assert!(
        client
            .sweeps()
            .results_csv("s")
            .await
            .unwrap()
            .starts_with("index,a,status")
    );
    assert_eq!(
        client
            .sweeps()
            .list(&ListQuery::default())
            .await
            .unwrap()
            .items
            .len(),
        1
    );
    assert_eq!(
        client.nodes().all(ListQuery::default()).await.unwrap()[0].name,
        "n1"
    );
    assert!(client.nodes().cordon("n1").await.unwrap().cordoned);
    assert!(!client.nodes().health("n1").await.unwrap().ready);
    assert_eq!(client.cluster().await.unwrap().nodes.cordoned, 1);
    assert_eq!(client.members().await.unwrap().items.len(), 1);
    assert_eq!(client.resources().await.unwrap().nodes.len(), 1);
    let request = TokenCreate {
        allow_plain: None,
        name: "x".to_owned(),
        role: Role::Viewer,
        namespaces: None,
        resources: None,
        verbs: None,
        expires_in: None,
    };
    let token = client.token_create(&request).await.unwrap();
    assert_eq!(client.tokens(None).await.unwrap().items.len(), 2);
    client.token_revoke(&token.id.to_string()).await.unwrap();
    assert!(client.health().await.unwrap().ready);
    assert_eq!(client.openapi().await.unwrap()["openapi"], "3.1.0");
    assert_eq!(client.explain("s").await.unwrap().kind, "job");
    assert_eq!(client.images().await.unwrap().items[0].name, "host");
    assert!(
        !client
            .events(&EventsQuery::default())
            .await
            .unwrap()
            .items
            .is_empty()
    );
}

#[tokio::test]
async fn server_errors_keep_their_reason_outcome_and_message() {
    let server = server().await;
    let client = client(&server, Role::Viewer).await;
    let error = client.jobs().get("nothing").await.unwrap_err();
    assert_eq!(
        (error.reason(), error.outcome()),
        (Some(Reason::NotFound), Outcome::NotApplied)
    );
    assert!(
        !error.is_retryable() && error.to_string().contains("nothing"),
        "{error}"
    );
    let error = client.jobs().submit("{}", None).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::Forbidden));
}

#[tokio::test]
async fn unreachable_and_invalid_addresses_are_reported() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    drop(listener);
    let client = Client::new(&address, None, TIMEOUT).unwrap();
    let error = client.cluster().await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }));
    let text = error.to_string();
    assert!(
        text.contains(&address) && text.contains("Is prismd running there?"),
        "{text}"
    );
    assert!(matches!(
        Client::new("https://x", None, TIMEOUT),
        Err(ClientError::Tls { .. })
    ));
    for bad in ["127.0.0.1:8008", "http://x/y", ""] {
        assert!(
            matches!(
                Client::new(bad, None, TIMEOUT),
                Err(ClientError::Address { .. })
            ),
            "{bad}"
        );
    }
    assert!(Client::new(&address, Some("a\nb"), TIMEOUT).is_err());
}

#[tokio::test]
async fn a_lost_submission_is_retried_and_applied_once() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let lossy = LossyProxy::start(server.address).await;
    let client = Client::new(&format!("http://{}", lossy.address), Some(&token), TIMEOUT).unwrap();
    client.cluster().await.unwrap();
    for rule in [Rule::LoseResponse, Rule::LoseRequest, Rule::LoseResponse] {
        lossy.next(rule);
        client
            .jobs()
            .submit(r#"{"job": "once", "command": ["x"]}"#, None)
            .await
            .unwrap();
    }
    let jobs = client.jobs().all(ListQuery::default()).await.unwrap();
    assert_eq!(jobs.len(), 3);
}

#[tokio::test]
async fn a_lost_removal_is_retried_and_succeeds() {
    let server = server().await;
    let token = server.token(Role::Admin).await;
    let lossy = LossyProxy::start(server.address).await;
    let client = Client::new(&format!("http://{}", lossy.address), Some(&token), TIMEOUT).unwrap();
    for rule in [Rule::LoseResponse, Rule::LoseRequest, Rule::LoseResponse] {
        let quota = prism_api::Quota {
            cpu: None,
            memory: None,
            disk: None,
            instances: Some(7),
            sandboxes: None,
        };
        client.namespace_put("short-lived", &quota).await.unwrap();
        lossy.next(rule);
        // The retry gets the first attempt's result, not `NotFound`.
        client.namespace_remove("short-lived").await.unwrap();
        let error = client.namespace("short-lived").await.unwrap_err();
        assert_eq!(error.reason(), Some(Reason::NotFound));
    }
    // A separate request does get `NotFound`.
    let error = client.namespace_remove("short-lived").await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::NotFound));
    assert_eq!(error.outcome(), Outcome::NotApplied);
}

/// Starts a server that replies to each request with a 503 and the next body. For `None`, it closes the connection.
async fn scripted_server(responses: Vec<Option<&'static str>>) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 64 << 10];
            let read = stream.read(&mut request).await.unwrap();
            assert!(read > 0);
            if let Some(response) = response {
                let length = response.len();
                let head = format!(
                    "HTTP/1.1 503 x\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
                );
                stream.write_all(head.as_bytes()).await.unwrap();
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    address
}

#[tokio::test]
async fn the_outcome_stays_unknown_after_a_lost_response() {
    const NOT_LEADER: &str = r#"{"code": "PRISM-Q001", "message": "nobody leads", "reason": "not_leader", "retryable": false, "outcome": "not_applied", "request_id": "r", "details": {}}"#;
    let remove = async |responses| {
        let address = scripted_server(responses).await;
        let client = Client::new(&address, None, Duration::from_secs(2)).unwrap();
        client.namespace_remove("x").await.unwrap_err()
    };
    let error = remove(vec![Some(NOT_LEADER)]).await;
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
    let error = remove(vec![None, Some(NOT_LEADER)]).await;
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    let text = error.to_string();
    assert!(text.contains("nobody leads; an earlier attempt"), "{text}");
    // The server disappears after the first attempt, so "nothing was sent" only holds for the last one.
    let error = remove(vec![None]).await;
    assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
}

#[tokio::test]
async fn sandboxes_run_programs() {
    let server = server().await;
    let client = client(&server, Role::Submitter).await;
    let created = client
        .sandboxes()
        .create(&sandbox_named("box"), true)
        .await
        .unwrap();
    assert_eq!(created.status, InstanceState::Running);
    let mut stream = client
        .sandboxes()
        .exec_stream("box", &argv(&["say", "out", "err", "4"]))
        .await
        .unwrap();
    let mut seen = Vec::new();
    while let Some(output) = stream.next().await.unwrap() {
        seen.push(output);
    }
    assert!(matches!(&seen[0], ExecOutput::Started(id) if id == stream.id()));
    assert!(seen.contains(&ExecOutput::Data {
        stream: Stream::Stderr,
        offset: 0,
        data: "err".into()
    }));
    assert!(matches!(seen.last(), Some(ExecOutput::Exit(exit)) if exit.code == Some(4)));
    let cat = client
        .sandboxes()
        .execs_in("box")
        .start(&ExecBody {
            stdin: Some(true),
            ..argv(&["cat"])
        })
        .await
        .unwrap();
    client
        .sandboxes()
        .execs_in("box")
        .input(&cat.id, "fed", true)
        .await
        .unwrap();
    let finished = client
        .sandboxes()
        .execs_in("box")
        .get(&cat.id, Some(Duration::from_secs(5)))
        .await
        .unwrap();
    assert_eq!(finished.exit.unwrap().code, Some(0));
    let output = client
        .sandboxes()
        .exec_output("box", &cat.id, &LogsQuery::default())
        .await
        .unwrap();
    assert_eq!(output.all().await.unwrap(), b"fed");
    assert_eq!(
        client.sandboxes().execs("box").await.unwrap().items.len(),
        2
    );
    client.sandboxes().signal("box", "TERM").await.unwrap();
}

#[tokio::test]
async fn files_and_snapshots_of_a_sandbox() {
    let server = server().await;
    let client = client(&server, Role::Submitter).await;
    client
        .sandboxes()
        .create(&sandbox_named("box"), true)
        .await
        .unwrap();
    let files = client.sandboxes().files("box");
    let content = vec![7u8; 700_000];
    assert_eq!(
        files
            .write("a b/ü.bin", content.clone(), 0o600)
            .await
            .unwrap()
            .bytes,
        700_000
    );
    assert_eq!(
        files.read("a b/ü.bin").await.unwrap().all().await.unwrap(),
        content
    );
    assert_eq!(
        files.stat("a b/ü.bin").await.unwrap().entries[0].size,
        700_000
    );
    assert_eq!(files.list(".").await.unwrap().entries.len(), 1);
    files.mkdir("d").await.unwrap();
    files.remove("a b/ü.bin").await.unwrap();
    let saved = client.sandboxes().snapshot("box").await.unwrap();
    assert_eq!(
        client.sandboxes().snapshots("box").await.unwrap().items,
        [saved]
    );
    client
        .sandboxes()
        .set_timeout("box", Some("1h".to_owned()))
        .await
        .unwrap();
    client.sandboxes().delete("box").await.unwrap();
}

#[tokio::test]
async fn a_lost_exec_stream_resumes_at_its_offset() {
    let server = server().await;
    let token = server.token(Role::Submitter).await;
    let lossy = LossyProxy::start(server.address).await;
    let client = Client::new(&format!("http://{}", lossy.address), Some(&token), TIMEOUT).unwrap();
    client
        .sandboxes()
        .create(&sandbox_named("box"), true)
        .await
        .unwrap();
    let body = ExecBody {
        stdin: Some(true),
        id: Some("e".to_owned()),
        ..argv(&["cat", "first "])
    };
    let mut stream = client.sandboxes().exec_stream("box", &body).await.unwrap();
    assert!(matches!(
        stream.next().await.unwrap(),
        Some(ExecOutput::Started(_))
    ));
    let mut text = Vec::new();
    let mut exit = None;
    for step in 0.. {
        match stream.next().await.unwrap() {
            Some(ExecOutput::Data { data, offset, .. }) => {
                assert_eq!(offset, text.len() as u64);
                text.extend_from_slice(&data);
            }
            Some(ExecOutput::Exit(view)) => exit = Some(view),
            Some(ExecOutput::Started(_)) => panic!("it is told once"),
            None => break,
        }
        if step == 0 {
            lossy.cut();
            let sandbox = client.sandboxes();
            sandbox
                .execs_in("box")
                .input("e", "second", true)
                .await
                .unwrap();
        }
    }
    assert_eq!(text, b"first second");
    assert_eq!(exit.unwrap().code, Some(0));
    assert_eq!(server.node.started(), 1);
}

#[tokio::test]
async fn events_resume_without_a_gap_after_a_lost_connection() {
    let server = server().await;
    // Use an admin token: other roles do not see audit events, which leaves gaps in the sequence.
    let token = server.token(Role::Admin).await;
    let lossy = LossyProxy::start(server.address).await;
    let client = Client::new(&format!("http://{}", lossy.address), Some(&token), TIMEOUT).unwrap();
    client.cluster().await.unwrap();
    let query = EventsQuery {
        since: Some(0),
        ..EventsQuery::default()
    };
    let mut events = client.events_follow(query).await.unwrap();
    let mut seqs = vec![events.next().await.unwrap().seq];
    for name in ["a", "b", "c"] {
        lossy.cut();
        let body = format!(r#"{{"job": "{name}", "command": ["x"]}}"#);
        let id = client.jobs().submit(body, None).await.unwrap().id;
        loop {
            let event = events.next().await.unwrap();
            seqs.push(event.seq);
            if event.subject == id.to_string() && event.kind == "job.completed" {
                break;
            }
        }
    }
    let expected: Vec<u64> = (seqs[0]..).take(seqs.len()).collect();
    assert_eq!(seqs, expected);
}
