//! Round trips of the current protocol, and the exact bytes of version 4.

use std::io::Write;
use std::os::unix::net::UnixListener;

use prism_runtime::{Image, InlineFile, Isolation, Limits, Program, Runtime, Scratch, Volume};
use prism_types::{Bytes, ExitStatus, MilliCpu, RunReport, TimeMs};

use super::ProtocolVersion::{Current, Legacy};
use super::*;
use crate::{Config, ProcessRuntime};

fn id() -> RunId {
    RunId::new("r").unwrap()
}

fn program() -> Program {
    Program {
        argv: vec!["sh".into()],
        env: [("K", "V")].into_iter().collect(),
        cwd: "/w".into(),
        stdin: true,
        tty: Some((1, 2)),
    }
}

fn launch() -> Launch {
    let volume = |read_only| Volume {
        path: "/p".into(),
        at: "/q".into(),
        read_only,
    };
    Launch {
        id: id(),
        isolation: Isolation::Sandboxed,
        image: Image::Layers(vec!["/i".into()]),
        layers: vec!["/l".into()],
        volumes: vec![volume(true), volume(false)],
        devices: vec!["/dev/x".into()],
        network: Some("/n".into()),
        service: None,
        scratch: Scratch::Disk {
            dir: "/s".into(),
            bytes: Bytes(0),
        },
        program: Some(program()),
        files: vec![InlineFile {
            path: "x".into(),
            content: vec![0xff, 0xfe].into(),
            mode: 7,
        }],
        limits: Limits {
            cpu: MilliCpu(1),
            memory: Bytes(2),
            memory_reserved: None,
            pids: 3,
            nofile: 4,
            io_bytes_per_s: 5,
            timeout: Some(Millis(6)),
            log_bytes: 7,
        },
        workload: None,
        hostname: "h".into(),
        logs: "/o".into(),
        lanes: 8,
        forbids_setuid: false,
        reuses_scratch: false,
        monitor: None,
        lease: Some(BootMs(9)),
    }
}

const LEGACY_LAUNCH: &[u8] = b"\x00\x01\x01r\x00\x01\x01\x02/i\
    \x05\x02/l\x0fvolume:ro:/q:/p\x0fvolume:rw:/q:/p\x0ddevice:/dev/x\x0anetwork:/n\
    \x01\x02/s\x00\
    \x01\x01\x02sh\x01\x01K\x01V\x02/w\x01\x01\x01\x02\
    \x01\x01x\x02\xff\xfe\x07\
    \x01\x02\x03\x04\x05\x01\x06\x07\
    \x01h\x02/o\x08\x01\x09";

fn ask(question: SupervisorQuery) -> Request {
    Request::Ask {
        number: 9,
        question,
    }
}

fn input() -> Request {
    ask(SupervisorQuery::Input {
        id: id(),
        bytes: vec![0xff, 0xfe],
        eof: true,
    })
}

/// Requests with their version 4 bodies.
fn requests() -> Vec<(Request, &'static [u8])> {
    let pair = |request: Request, body: &'static [u8]| (request, body);
    let exec = Exec {
        id: id(),
        inside: RunId::new("s").unwrap(),
        program: program(),
        timeout: None,
        logs: "/o".into(),
        log_bytes: 7,
    };
    vec![
        pair(Request::Launch(vec![launch()]), LEGACY_LAUNCH),
        pair(
            Request::Exec(exec),
            b"\x01\x01r\x01s\x01\x02sh\x01\x01K\x01V\x02/w\x01\x01\x01\x02\x00\x02/o\x07",
        ),
        pair(
            Request::Stop {
                ids: vec![id()],
                grace: Millis(5),
            },
            b"\x02\x01\x01r\x05",
        ),
        pair(Request::Forget(vec![id()]), b"\x03\x01\x01r"),
        pair(Request::Shutdown, b"\x04"),
        pair(
            Request::Renew {
                ids: vec![id()],
                until: BootMs(5),
            },
            b"\x05\x01\x01r\x05",
        ),
        pair(input(), b"\x06\x09\x00\x01r\x02\xff\xfe\x01"),
        pair(ask(SupervisorQuery::Capabilities), b"\x06\x09\x06"),
    ]
}

/// Replies with their version 4 bodies.
fn replies() -> Vec<(Reply, &'static [u8])> {
    let pair = |reply: Reply, body: &'static [u8]| (reply, body);
    let reply = |answer| Reply::Answer { number: 9, answer };
    let report = RunReport {
        exit: ExitStatus::Code(3),
        ..RunReport::not_started(TimeMs(7), "x")
    };
    let run = RunObservation {
        id: id(),
        started: TimeMs(7),
        pid: 8,
        logs: "/o".into(),
        exited: None,
    };
    vec![
        pair(reply(Ok(QueryResponse::Done)), b"\x01\x09\x00\x00"),
        pair(
            reply(Ok(QueryResponse::Runs(vec![run]))),
            b"\x01\x09\x00\x01\x01\x01r\x07\x08\x02/o\x00",
        ),
        pair(
            reply(Err(RuntimeError::Busy("x".into()))),
            b"\x01\x09\x01\x04\x01x",
        ),
        pair(
            Reply::Events(vec![RunEvent::Exited { id: id(), report }]),
            b"\x02\x01\x01\x01r\x00\x06\x04\x07\x00\x00\x00\x00\x00\x01x",
        ),
        pair(Reply::KeepTo(vec![2]), b"\x03\x01\x02"),
    ]
}

#[test]
fn named_requests_round_trip() {
    for (request, _) in requests() {
        let bytes = Current.request_frame(&request).unwrap();
        assert_eq!(named::decode::<Request>(&bytes[4..]).unwrap(), request);
    }
}

#[test]
fn named_replies_round_trip() {
    for (reply, _) in replies() {
        let bytes = named_frame(&reply, Vec::new()).unwrap();
        assert_eq!(Current.read_reply(&mut bytes.as_slice()).unwrap(), reply);
    }
}

#[test]
fn files_and_input_are_byte_strings() {
    for request in [Request::Launch(vec![launch()]), input()] {
        let bytes = Current.request_frame(&request).unwrap();
        assert!(bytes.windows(4).any(|part| part == b"\xc4\x02\xff\xfe"));
    }
}

#[test]
fn postcard_carries_a_whole_launch_to_helper_processes() {
    let bytes = frame(&launch(), Vec::new()).unwrap();
    let received: Launch = read_frame(&mut bytes.as_slice()).unwrap();
    assert_eq!(received, launch());
}

#[test]
fn version_4_requests_keep_their_layout() {
    for (request, body) in requests() {
        let bytes = Legacy.request_frame(&request).unwrap();
        assert_eq!(&bytes[4..], body, "{request:?}");
    }
}

#[test]
fn version_4_replies_keep_their_layout() {
    for (reply, body) in replies() {
        assert_eq!(legacy::decode_reply(body).unwrap(), reply);
    }
}

#[test]
fn an_unsupported_version_is_named_in_the_error() {
    let error = ProtocolVersion::of_greeting(*b"PRSV\x09\0\0\0")
        .unwrap_err()
        .to_string();
    assert!(error.contains("version 9"), "{error}");
}

#[test]
fn a_version_4_supervisor_is_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(dir.path().join("supervisor.sock")).unwrap();
    let supervisor = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        socket.write_all(b"PRSV\x04\0\0\0").unwrap();
        let mut greeting = [0; 8];
        socket.read_exact(&mut greeting).unwrap();
        socket.write_all(b"\x03\0\0\0\x00\x01\x00").unwrap();
        let body = read_body(&mut socket).unwrap();
        (greeting, body, socket)
    });
    let mut config = Config::new(dir.path(), Box::new(|_| {}));
    // Skips the extra connection that checks for a moved directory.
    config.shutdown_only = true;
    let runtime = ProcessRuntime::open(config).unwrap();
    runtime.launch(vec![launch()]).unwrap();
    // If the socket closed first, the runtime would start another supervisor.
    let (greeting, body, _socket) = supervisor.join().unwrap();
    drop(runtime);
    assert_eq!(&greeting, b"PRSV\x04\0\0\0");
    assert_eq!(body, LEGACY_LAUNCH);
}
