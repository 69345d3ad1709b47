//! The causes that make a borrowed worker leave.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use prism_e2e::cluster::{self, Worker};
use prism_e2e::{descendants, supervisor, until};
use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, exit_of};

/// Checks that the first attempt's log was saved, and that the task runs again despite `retries: 0`.
fn runs_again(cluster: &mut Cluster, job: &str, first: Worker, reason: &str) {
    let output = exit_of(first, 0);
    let events = cluster::list(&cluster.server, "/api/v1/events");
    let left = events.iter().find(|event| event["kind"] == "node.left");
    assert!(
        left.is_some_and(|event| event.to_string().contains(reason)),
        "{events:?}\n{}",
        output.stderr
    );
    let _second = cluster.start_machine(&[]);
    let view = cluster.server.finished(job);
    assert_eq!(view["status"], "COMPLETED", "{view}");
    assert_eq!(cluster.logs(job, "attempt=2"), "attempt 2\n");
    assert!(cluster.logs(job, "attempt=1").starts_with("attempt 1\n"));
}

#[test]
fn a_signal_to_all_processes_uses_no_retry() {
    let mut cluster = Cluster::new("5m");
    let (job, mut worker) = cluster.start_busy_machine(&[]);
    let supervisor = supervisor(&worker.place.data()).unwrap().pid;
    // The worst order for the daemon: its tasks exit before it gets its own signal.
    let others = descendants(supervisor)
        .into_iter()
        .map(|process| process.pid);
    for pid in others.chain([supervisor]) {
        let _already_gone = kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::TERM);
    }
    worker.running().signal(Signal::TERM);
    worker.running().signal(Signal::TERM);
    runs_again(&mut cluster, &job, worker, "signal");
}

/// Answers like EC2's metadata service with IMDSv2 required, until it has delivered a notice.
fn serve_spot_notice(listener: &TcpListener) {
    let mut statuses = [404, 200].into_iter().peekable();
    while statuses.peek().is_some() {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()))
            .join("\n")
            .to_lowercase();
        let (status, body) = match &head {
            head if head.starts_with("put /latest/api/token ")
                && head.contains("-ttl-seconds: ") =>
            {
                (200, "secret")
            }
            head if head.starts_with("get /latest/meta-data/spot/instance-action ")
                && head.contains("x-aws-ec2-metadata-token: secret") =>
            {
                (
                    statuses.next().unwrap(),
                    r#"{"action": "terminate", "time": "2030-01-01T00:02:00Z"}"#,
                )
            }
            _ => (401, ""),
        };
        let length = body.len();
        let _timed_out = write!(
            stream,
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
    }
}

#[test]
fn a_spot_notice_stops_the_task_and_saves_its_last_output() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "--spot-notice-url=http://{}",
        listener.local_addr().unwrap()
    );
    let mut cluster = Cluster::new("5m");
    let (job, worker) = cluster.start_busy_machine(&[&url]);
    std::thread::spawn(move || serve_spot_notice(&listener));
    runs_again(&mut cluster, &job, worker, "spot notice: terminate");
    assert_eq!(cluster.logs(&job, "attempt=1"), "attempt 1\nstopped\n");
}

#[test]
fn it_leaves_at_the_end_of_its_lifetime() {
    let mut cluster = Cluster::new("5m");
    cluster.submit(1, "sleep 600");
    let worker = cluster.start_machine(&["--max-lifetime=1s"]);
    exit_of(worker, 0);
    until("the departure's event", || {
        let events = cluster::list(&cluster.server, "/api/v1/events");
        events
            .iter()
            .any(|event| event["kind"] == "node.left")
            .then_some(())
    });
}

#[test]
fn it_stops_its_tasks_and_exits_when_the_cluster_is_gone() {
    let mut cluster = Cluster::new("5m");
    let (_, worker) = cluster.start_busy_machine(&["--disconnect-timeout=3s"]);
    cluster.server.kill();
    assert!(exit_of(worker, 1).stderr.contains("--disconnect-timeout"));
}
