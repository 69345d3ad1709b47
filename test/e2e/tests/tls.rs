//! Tests that non-loopback listeners require TLS and that all of `prismctl` works over it. Servers are verified by pin or CA, and
//! clients by token or certificate.
//!
//! The non-loopback address is an unconnected interface in a network namespace.

#![expect(
    clippy::too_many_lines,
    reason = "a story that is told from its begin to its end"
)]

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::time::{Duration, Instant};

use prism_e2e::{Output, Running, TestEnv, until};
use prism_test_kit::{assert_contains, every_test, long, needs};
use serde_json::Value;

every_test!(group(networks));

const V4: &str = "10.77.0.1";
const V6: &str = "fd77::1";

/// A network namespace with non-loopback IPv4 and IPv6 addresses.
struct Namespace {
    holder: Running,
    root: bool,
}

impl Namespace {
    fn new(place: &TestEnv) -> Self {
        let root = rustix::process::geteuid().is_root();
        let mut command = Command::new("unshare");
        if !root {
            command.arg("--map-root-user");
        }
        let script = format!(
            "ip link set lo up && ip link add prism0 type veth peer name prism1 && ip link set prism1 up && ip addr add {V4}/24 dev prism0 && \
             ip -6 addr add {V6}/64 dev prism0 nodad && ip link set prism0 up && echo up && exec sleep 1200"
        );
        command.args(["--net", "sh", "-c", &script]);
        let holder = place.launch(command);
        let net = Self { holder, root };
        until("the network", || {
            net.holder.stdout().contains("up").then_some(())
        });
        net
    }

    /// Builds a command that runs a Prism binary in the namespace.
    fn command(&self, place: &TestEnv, program: &str, args: &[&str]) -> Command {
        let inner = place.command(program);
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.holder.pid()));
        if !self.root {
            command.args(["--user", "--preserve-credentials"]);
        }
        command
            .arg("--net")
            .arg("--")
            .arg(inner.get_program())
            .args(args);
        command
            .env_clear()
            .env("PRISM_REGISTRIES", "127.0.0.1,localhost")
            .current_dir(place.work());
        for (name, value) in inner.get_envs() {
            if let Some(value) = value {
                command.env(name, value);
            }
        }
        command.stdin(std::process::Stdio::null());
        command
    }
}

/// A server in a network namespace, with helpers that run clients there.
struct TlsServer {
    // Fields are dropped in this order.
    running: Option<Running>,
    net: Namespace,
    place: TestEnv,
}

impl TlsServer {
    fn start(args: &[&str]) -> Self {
        let place = TestEnv::new();
        let net = Namespace::new(&place);
        let mut server = Self {
            running: None,
            net,
            place,
        };
        server.launch(args);
        server
    }

    fn launch(&mut self, args: &[&str]) {
        let data = format!("--data-dir={}", self.place.data().display());
        let mut all = vec!["--bootstrap", "--name=s1", &data];
        all.extend(args);
        let command = self.net.command(&self.place, "prismd", &all);
        let running = self.place.launch(command);
        self.running = Some(running);
        until("the server to answer", || {
            let output = self.ctl(&["info"]);
            (output.code == Some(0)).then_some(())
        });
    }

    fn ctl(&self, args: &[&str]) -> Output {
        self.ctl_with_env(&[], args)
    }

    fn ctl_with_env(&self, env: &[(&str, &str)], args: &[&str]) -> Output {
        let mut command = self.net.command(&self.place, "prismctl", args);
        command.envs(env.iter().copied());
        self.place.launch(command).wait(Duration::from_secs(60))
    }

    fn spawn_ctl(&self, args: &[&str]) -> Running {
        self.place
            .launch(self.net.command(&self.place, "prismctl", args))
    }

    fn pid(&self) -> u32 {
        self.running.as_ref().expect("it runs").pid()
    }

    /// The server's stderr so far.
    fn log(&self) -> String {
        self.running.as_ref().expect("it runs").stderr()
    }

    /// Reads a value from the context file that the server wrote.
    fn context(&self, key: &str) -> String {
        let path = self.place.path().join("config/prism/contexts.toml");
        let text = fs::read_to_string(path).expect("it wrote one");
        let line = text
            .lines()
            .find_map(|l| l.strip_prefix(&format!("{key} = ")));
        line.expect("it is there").trim_matches('"').to_owned()
    }

    fn port(&self) -> u16 {
        let api = self.context("api");
        let port = api.rsplit_once(':').expect("a port").1;
        port.parse().expect("a number")
    }

    /// Sends raw bytes over TCP from inside the namespace and returns the response.
    fn send_plaintext(&self, to: SocketAddr, bytes: &[u8]) -> Vec<u8> {
        let sent = self.place.write("sent", bytes);
        let script = format!(
            "exec 3<>/dev/tcp/{}/{}; cat {sent} >&3; timeout 5 cat <&3 | head -c 4096",
            to.ip(),
            to.port()
        );
        let mut command = self.net.command(&self.place, "prismctl", &[]);
        // Reuse only the `nsenter` arguments of that command.
        let mut bash = Command::new("nsenter");
        bash.args(command.get_args().take_while(|a| *a != "--"));
        bash.args(["--", "bash", "-c", &script]);
        command = bash;
        self.place
            .launch(command)
            .wait(Duration::from_secs(30))
            .stdout
            .into_bytes()
    }
}

/// Reads the listening TCP addresses of a process from `/proc`.
fn listening_addresses(pid: u32) -> BTreeSet<SocketAddr> {
    let mut inodes = BTreeSet::new();
    for entry in fs::read_dir(format!("/proc/{pid}/fd"))
        .expect("it runs")
        .flatten()
    {
        let Ok(target) = fs::read_link(entry.path()) else {
            continue;
        };
        let target = target.to_string_lossy().into_owned();
        if let Some(inode) = target.strip_prefix("socket:[") {
            inodes.insert(inode.trim_end_matches(']').to_owned());
        }
    }
    let mut all = BTreeSet::new();
    for table in ["tcp", "tcp6"] {
        let text = fs::read_to_string(format!("/proc/{pid}/net/{table}")).expect("it runs");
        for line in text.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            // State 0A is TCP_LISTEN.
            if fields[3] == "0A" && inodes.contains(fields[9]) {
                all.insert(parse_proc_address(fields[1]));
            }
        }
    }
    all
}

/// Parses an address from `/proc/net/tcp`: hexadecimal 32-bit words in native byte order.
fn parse_proc_address(text: &str) -> SocketAddr {
    let (ip, port) = text.split_once(':').expect("a port");
    let bytes: Vec<u8> = ip
        .as_bytes()
        .chunks(8)
        .flat_map(|word| {
            let word = std::str::from_utf8(word).expect("hex");
            u32::from_str_radix(word, 16).expect("hex").to_ne_bytes()
        })
        .collect();
    let ip: IpAddr = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(four) => four.into(),
        Err(_) => <[u8; 16]>::try_from(bytes.as_slice())
            .expect("16 bytes")
            .into(),
    };
    SocketAddr::new(ip, u16::from_str_radix(port, 16).expect("hex"))
}

/// Asserts that a non-loopback listener exists, and that each answers plaintext only with the TLS hint or an alert.
fn assert_no_plain_text(server: &TlsServer) {
    let all = listening_addresses(server.pid());
    let external: Vec<_> = all.iter().filter(|a| !a.ip().is_loopback()).collect();
    assert!(!external.is_empty(), "{all:?}");
    for listener in external {
        let ip: IpAddr = if listener.is_ipv6() { V6 } else { V4 }
            .parse()
            .expect("an address");
        let target = SocketAddr::new(ip, listener.port());
        for request in [
            "GET /health HTTP/1.1\r\nhost: x\r\n\r\n",
            "GET /metrics HTTP/1.0\r\n\r\n",
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            "PRSM\u{1}\0\u{1}\0",
            "hello\n",
        ] {
            let response = server.send_plaintext(target, request.as_bytes());
            let text = String::from_utf8_lossy(&response);
            let hint = text.starts_with("HTTP/1.1 400 ") && text.contains("TLS only");
            // A TLS alert is at most 7 bytes.
            assert!(
                hint || response.len() <= 7,
                "{target}: {request:?} is answered {text:?}"
            );
            assert!(
                !text.contains(" 200 ") && !text.contains("prism_"),
                "{target}: {text:?}"
            );
        }
    }
}

#[test]
#[needs(root, iproute2)]
fn a_non_loopback_api_requires_tls_and_prismctl_works_over_it() {
    let server = TlsServer::start(&["--api=0.0.0.0:0"]);
    let (pin, token) = (server.context("pin"), server.context("token"));
    let api = format!("https://{V4}:{}", server.port());
    let token_file = server.place.write("token", &token);
    // Connect as a remote user who has the address, pin and token.
    let add = [
        "context",
        "add",
        "far",
        "--api",
        &api,
        "--pin",
        &pin,
        "--token-file",
        &token_file,
    ];
    server.ctl(&add).expect(0);
    server.ctl(&["info"]).expect(0);
    let small = ["--cpu", "100m", "--memory", "32Mi"];
    let job = [
        &["job", "submit", "--name", "many", "--array", "50", "--wait"],
        &small[..],
        &["--", "echo", "done"],
    ]
    .concat();
    server.ctl(&job).expect(0);
    let results = server
        .ctl(&["job", "results", "many", "-o", "ndjson"])
        .expect(0);
    assert_eq!(results.stdout.lines().count(), 50);
    // Exercise a streaming response and an upload.
    let mut events = server.spawn_ctl(&["events", "--follow", "-o", "ndjson"]);
    server
        .ctl(&["sandbox", "create", "--name", "box"])
        .expect(0);
    let big: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
    let big = server.place.write("big", &big);
    server
        .ctl(&["sandbox", "cp", &big, "box:/work/big"])
        .expect(0);
    server
        .ctl(&["sandbox", "cp", "box:/work/big", "back"])
        .expect(0);
    let downloaded = fs::read(server.place.work().join("back")).expect("it came back");
    assert!(downloaded == fs::read(&big).expect("ours"));
    let output = server
        .ctl(&[
            "sandbox",
            "exec",
            "box",
            "--",
            "sh",
            "-c",
            "echo far; exit 3",
        ])
        .expect(3);
    assert_eq!(output.stdout, "far\n");
    until("the event of the sandbox", || {
        events.stdout().contains("sandbox").then_some(())
    });
    assert!(!events.has_exited());
    assert_no_plain_text(&server);
    assert!(!server.log().contains(&token), "a token is in the log");
}

#[test]
#[long]
#[needs(root, iproute2)]
fn tls_works_on_ipv6_and_a_pin_mismatch_sends_no_token() {
    let server = TlsServer::start(&["--api=[::]:0", "--serf=[::]:0"]);
    let (pin, token) = (server.context("pin"), server.context("token"));
    let port = server.port();
    let file = server.place.write("token", &token);
    let url_for = |host: &str| format!("https://{host}:{port}");
    for host in [
        format!("[{V6}]"),
        V4.to_owned(),
        "localhost".to_owned(),
        "[::1]".to_owned(),
    ] {
        let api = url_for(&host);
        let add = [
            "context",
            "add",
            "far",
            "--api",
            &api,
            "--pin",
            &pin,
            "--token-file",
            &file,
        ];
        server.ctl(&add).expect(0);
        server.ctl(&["info"]).expect(0);
    }
    let api = url_for(V4);
    // A pin that does not match the server's key.
    let wrong = "00".repeat(32);
    let env = [("PRISM_TOKEN", token.as_str())];
    let lab = [
        "context",
        "add",
        "lab",
        "--keep-current",
        "--api",
        &api,
        "--pin",
        &wrong,
    ];
    server.ctl_with_env(&env, &lab).expect(0);
    let refused = server.ctl(&["--context", "lab", "info"]).expect(4);
    for part in [
        "cannot verify the server at",
        ": its key does not match the pin (got ",
        &format!("want {wrong}"),
        "nothing was sent to it; possible interception",
        "prismctl explain PRISM-C009",
    ] {
        assert!(refused.stderr.contains(part), "{part}: {}", refused.stderr);
    }
    assert!(!refused.stderr.contains(&token[..20]), "{}", refused.stderr);
    // A context with no way to verify the server is rejected up front.
    let add = server
        .ctl_with_env(&env, &["context", "add", "x", "--api", &api])
        .expect(2);
    assert_contains!(add.stderr, "--pin");
    for bad in ["", "00", "zz", &wrong[1..], &format!("{wrong}00")] {
        let args = ["context", "add", "x", "--api", &api, "--pin", bad];
        server.ctl_with_env(&env, &args).expect(2);
    }
    // Plain HTTP to the TLS port.
    let plain = format!("http://{V4}:{port}");
    let output = server.ctl_with_env(&env, &["--api", &plain, "info"]);
    assert_ne!(output.code, Some(0), "{}", output.stdout);
    assert_no_plain_text(&server);
}

#[test]
#[long]
#[needs(root, iproute2)]
fn a_client_certificate_acts_as_a_token_until_revoked() {
    let server = TlsServer::start(&["--api=0.0.0.0:0"]);
    let issue = [
        "ca",
        "issue",
        "ada",
        "--role",
        "viewer",
        "--expires-in",
        "1d",
        "-o",
        "json",
    ];
    let issued: Value = serde_json::from_str(&server.ctl(&issue).expect(0).stdout).expect("JSON");
    let id = issued["id"].as_str().expect("an id");
    // Issuing again does not overwrite the files.
    server.ctl(&issue).expect(2);
    let key = server.place.work().join("ada.key");
    let mode = std::os::unix::fs::PermissionsExt::mode(
        &fs::metadata(&key).expect("it is there").permissions(),
    );
    assert_eq!(mode & 0o777, 0o600);
    let api = format!("https://{V4}:{}", server.port());
    let args = [
        "context",
        "add",
        "ada",
        "--keep-current",
        "--api",
        &api,
        "--ca",
        "ada-ca.pem",
        "--cert",
        "ada.pem",
        "--key",
        "ada.key",
    ];
    server.ctl(&args).expect(0);
    let ada = |args: &[&str]| server.ctl(&[&["--context", "ada"], args].concat());
    ada(&["info"]).expect(0);
    ada(&["node", "ls"]).expect(0);
    let refused = ada(&["node", "cordon", "s1"]).expect(1);
    assert_contains!(refused.stderr, "viewer");
    let tokens = server.ctl(&["token", "ls", "-o", "json"]).expect(0).stdout;
    assert_contains!(tokens, id);
    // An admin certificate can make changes, which are audited under its name.
    server
        .ctl(&[
            "ca",
            "issue",
            "root",
            "--role",
            "admin",
            "--expires-in",
            "1h",
        ])
        .expect(0);
    let args = [
        "context",
        "add",
        "root",
        "--keep-current",
        "--api",
        &api,
        "--ca",
        "root-ca.pem",
        "--cert",
        "root.pem",
        "--key",
        "root.key",
    ];
    server.ctl(&args).expect(0);
    server
        .ctl(&["--context", "root", "namespace", "create", "lab"])
        .expect(0);
    let audit = server
        .ctl(&["events", "--kind", "audit.namespace_put", "-o", "ndjson"])
        .expect(0);
    assert_contains!(audit.stdout, "\"root\"");
    // Revoking the certificate closes its open streams.
    let mut stream = server.spawn_ctl(&["--context", "ada", "events", "--follow"]);
    until("the stream", || {
        stream.stdout().contains("node").then_some(())
    });
    let started = Instant::now();
    server.ctl(&["token", "revoke", id]).expect(0);
    until("its end", || stream.has_exited().then_some(()));
    assert!(started.elapsed() < Duration::from_secs(20));
    let revoked = ada(&["info"]).expect(1);
    assert_contains!(revoked.stderr, "matches no known token");
    // A key that does not match the certificate.
    let args = [
        "context",
        "add",
        "mixed",
        "--keep-current",
        "--api",
        &api,
        "--ca",
        "ada-ca.pem",
        "--cert",
        "ada.pem",
        "--key",
        "root.key",
    ];
    server.ctl(&args).expect(2);
    // The CA and its certificates survive a restart, even with no other cluster members.
    let mut server = server;
    let running = server.running.take().expect("it runs");
    running.signal(rustix::process::Signal::TERM);
    running.wait(Duration::from_secs(60));
    let listen = format!("--api=0.0.0.0:{}", api.rsplit_once(':').expect("a port").1);
    server.launch(&[&listen]);
    server
        .ctl(&["--context", "root", "namespace", "create", "lab2"])
        .expect(0);
}

#[test]
fn tls_flags_are_validated_and_tls_can_be_enabled_on_loopback() {
    let place = TestEnv::new();
    let data = format!("--data-dir={}", place.data().display());
    for (api, expected) in [
        ("http://0.0.0.0:0", "the API requires TLS"),
        ("ftp://127.0.0.1:0", "is not an address"),
        ("0.0.0.0", "is not an address"),
        ("https://", "is not an address"),
    ] {
        let result = place.start("prismd", &["--bootstrap", "--api", api, &data]);
        let result = result.wait(Duration::from_secs(30)).expect(2);
        assert!(result.stderr.contains(expected), "{api}: {}", result.stderr);
    }
    let cert_only = place.start("prismd", &["--bootstrap", "--tls-cert", "x", &data]);
    let cert_only = cert_only.wait(Duration::from_secs(30)).expect(2);
    assert_contains!(cert_only.stderr, "must be set together");
    let missing_files = place.start(
        "prismd",
        &[
            "--bootstrap",
            "--api=127.0.0.1:0",
            "--tls-cert",
            "x",
            "--tls-key",
            "y",
            &data,
        ],
    );
    let missing_files = missing_files.wait(Duration::from_secs(30)).expect(1);
    assert_contains!(missing_files.stderr, "cannot use the API certificate");
    let mut running = place.start(
        "prismd",
        &[
            "--bootstrap",
            "--name=s1",
            "--api=https://127.0.0.1:0",
            &data,
        ],
    );
    until("the server to answer", || {
        assert!(!running.has_exited(), "{}", running.stderr());
        (place.ctl(&["info"]).code == Some(0)).then_some(())
    });
    let all = listening_addresses(running.pid());
    assert!(all.iter().all(|a| a.ip().is_loopback()), "{all:?}");
    // Plaintext requests get the TLS hint on loopback too.
    let port = all.iter().next().expect("one").port();
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    stream
        .write_all(b"GET /health HTTP/1.1\r\n\r\n")
        .expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    assert!(
        response.starts_with("HTTP/1.1 400") && response.contains("https://"),
        "{response}"
    );
}

/// An external certificate authority that issues server certificates. `pem` is its root certificate.
struct ExternalCa {
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
    pem: String,
}

impl ExternalCa {
    fn new() -> Self {
        let mut params = rcgen::CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().expect("a key");
        let pem = params.self_signed(&key).expect("a certificate").pem();
        Self {
            issuer: rcgen::Issuer::new(params, key),
            pem,
        }
    }

    fn leaf(&self, names: &[&str]) -> (String, String) {
        let names: Vec<String> = names.iter().map(|n| (*n).to_owned()).collect();
        let params = rcgen::CertificateParams::new(names).expect("names");
        let key = rcgen::KeyPair::generate().expect("a key");
        let issued = params.signed_by(&key, &self.issuer).expect("a certificate");
        (issued.pem(), key.serialize_pem())
    }
}

#[test]
#[long]
#[needs(root, iproute2)]
fn external_certificates_are_served_and_reloaded_on_change() {
    let place = TestEnv::new();
    let authority = ExternalCa::new();
    let install = |(certificate, key): (String, String)| {
        // Replace each file atomically, as renewal tools do.
        for (name, text) in [("api.key", key), ("api.pem", certificate)] {
            let new = place.write("new", text);
            fs::rename(new, place.work().join(name)).expect("our own directory");
        }
    };
    install(authority.leaf(&["127.0.0.1"]));
    let ca = place.write("ca.pem", &authority.pem);
    let data = format!("--data-dir={}", place.data().display());
    let args = [
        "--bootstrap",
        "--name=s1",
        "--api=https://127.0.0.1:0",
        "--tls-cert=api.pem",
        "--tls-key=api.key",
        "--tls-ca=ca.pem",
        &data,
    ];
    let running = place.start("prismd", &args);
    until("the server to answer", || {
        (place.ctl(&["info"]).code == Some(0)).then_some(())
    });
    let contexts =
        fs::read_to_string(place.path().join("config/prism/contexts.toml")).expect("one");
    let value = |key: &str| {
        let line = contexts
            .lines()
            .find_map(|l| l.strip_prefix(&format!("{key} = ")));
        line.expect("it is there").trim_matches('"').to_owned()
    };
    let (api, token) = (value("api"), place.write("token", value("token")));
    let add = |name: &str, api: &str, ca: &str| {
        place
            .ctl(&[
                "context",
                "add",
                name,
                "--keep-current",
                "--api",
                api,
                "--ca",
                ca,
                "--token-file",
                &token,
            ])
            .expect(0);
    };
    add("far", &api, &ca);
    place.ctl(&["--context", "far", "info"]).expect(0);
    // The host name is verified, because an external CA also signs for other hosts.
    add("named", &api.replace("127.0.0.1", "localhost"), &ca);
    let wrong = place.ctl(&["--context", "named", "info"]).expect(4);
    assert_contains!(wrong.stderr, "PRISM-C009");
    let other_ca = place.write("stranger.pem", ExternalCa::new().pem);
    add("stranger", &api, &other_ca);
    place.ctl(&["--context", "stranger", "info"]).expect(4);
    // Renew the certificate with an additional name. The server updates the pin in its own context.
    install(authority.leaf(&["127.0.0.1", "localhost"]));
    until("the new one to be shown", || {
        (place.ctl(&["--context", "named", "info"]).code == Some(0)).then_some(())
    });
    place.ctl(&["--context", "far", "info"]).expect(0);
    until("its own context to follow", || {
        (place.ctl(&["--context", "s1", "info"]).code == Some(0)).then_some(())
    });
    // A mismatched, malformed or empty certificate is ignored.
    for bad in [
        authority.leaf(&["localhost"]).0,
        "noise".to_owned(),
        String::new(),
    ] {
        place.write("api.pem", bad);
        let count = || {
            running
                .stderr()
                .matches("still serving the previous one")
                .count()
        };
        let before = count();
        until("it to be noticed", || (count() > before).then_some(()));
        place.ctl(&["--context", "named", "info"]).expect(0);
    }
    assert!(
        !running.stderr().contains("PRIVATE"),
        "{}",
        running.stderr()
    );
}
