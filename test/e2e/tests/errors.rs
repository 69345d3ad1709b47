//! Tests that every error gives the failure, cause, state of the work, next command and documentation page in at most four lines,
//! without secrets. Every error code must have a page and a test.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use prism_e2e::{Output, Server, SharedServer, TIMEOUT, TestEnv};
use prism_test_kit::{assert_contains, long};
use serde_json::json;

static SERVER: SharedServer = SharedServer::new();

/// Replaces values that vary between runs with placeholders.
fn normalize(text: &str, place: &TestEnv) -> String {
    let text = text.replace(&*place.path().to_string_lossy(), "DIR");
    let text = mask_after(&text, "request ", 26, "ID");
    let text = mask_after(&text, "--key ", 32, "KEY");
    let text = mask_after(&text, "sandbox ", 26, "ID");
    let text = mask_after(&text, "job ", 26, "ID");
    let text = mask_after(&text, "127.0.0.1:", 0, "PORT");
    mask_after(&text, "process ", 0, "PID")
}

#[test]
fn no_error_repeats_a_secret_from_the_command_line() {
    TestEnv::new().bash(
        r#"while read -r line; do
    if said=$(${line//SECRET/Zq7hunter2} 2>&1 < /dev/null); then same "$line" 'a failure'; fi
    [[ ${said,,} != *hunter* ]] || same "$said" 'no secret'
done << 'END'
prismctl secret --local set db=SECRET
prismctl secret --local set db SECRET
prismctl secret db=SECRET
prismctl env set DATABASE_URL=SECRET
prismctl env set shop PASSWORD SECRET
prismctl run --env =SECRET -- true
prismctl run --env 1A=SECRET -- true
prismctl run TOKEN=SECRET python3 app.py
prismctl --api ftp://ada:SECRET@127.0.0.1:1 ls
prismctl context use pt_01k8z3v6m0000000000000000a_SECRETSECRET
prismd pj1.SECRET.SECRET.SECRET
prismd --role=worker --join=127.0.0.1:1 --token-file=pj1.SECRET.SECRET.SECRET
prismd dev --api=http://ada:SECRET@127.0.0.1:1
END
prismctl context add lab --api http://ada:hunter2@127.0.0.1:1 < /dev/null
fails http://127.0.0.1:1 prismctl ls"#,
    );
}

/// Replaces each run of exactly `len` alphanumeric characters after `prefix`. If `len` is 0,
/// replaces any run of digits.
fn mask_after(text: &str, prefix: &str, len: usize, placeholder: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(prefix) {
        let is_masked = |c: &char| match len {
            0 => c.is_ascii_digit(),
            _ => c.is_ascii_alphanumeric(),
        };
        let found = after.chars().take_while(is_masked).count();
        out.push_str(before);
        out.push_str(prefix);
        rest = after;
        if found > 0 && (len == 0 || found == len) {
            out.push_str(placeholder);
            rest = &after[found..];
        }
    }
    out + rest
}

/// Asserts the exit code and exact error text, and that the error follows the standard format.
#[track_caller]
fn assert_error(place: &TestEnv, output: Output, exit: i32, text: &str) {
    let output = output.expect(exit);
    let stderr = normalize(&output.stderr, place);
    let last: Vec<&str> = stderr.trim_end().lines().rev().take(4).collect();
    let start = last.iter().position(|l| l.starts_with("error: "));
    let error: Vec<&str> = last
        [..=start.unwrap_or_else(|| panic!("no error of at most 4 lines: {stderr}"))]
        .iter()
        .rev()
        .copied()
        .collect();
    assert_eq!(error.join("\n"), text, "{}", output.name);
    assert!(
        !stderr.contains("os error") && !stderr.contains("pt_0"),
        "{stderr}"
    );
    let code = error
        .last()
        .and_then(|l| l.strip_prefix("  more: prismctl explain "));
    let code = code
        .and_then(|c| c.split(' ').next())
        .expect("the last line names its page");
    let page = place.ctl(&["explain", code]).expect(0).stdout;
    assert!(page.starts_with(&format!("# {code} ")), "{page}");
}

#[test]
fn command_line_errors() {
    let place = TestEnv::new();
    assert_error(
        &place,
        place.ctl(&["job", "sumbit", "x"]),
        2,
        "error: unrecognized subcommand 'sumbit'; a similar subcommand exists: 'submit'; nothing was done\n  \
         next: prismctl job [OPTIONS] <COMMAND>; see prismctl job --help\n  \
         more: prismctl explain PRISM-C001",
    );
    assert_error(
        &place,
        place.ctl(&["run", "nofile.yaml"]),
        2,
        "error: cannot read nofile.yaml: No such file or directory\n  \
         more: prismctl explain PRISM-C006",
    );
    assert_error(
        &place,
        place.ctl(&["--context", "lab", "info"]),
        2,
        "error: there is no context lab\n  \
         next: prismctl context ls, or prismctl context add NAME --api URL\n  \
         more: prismctl explain PRISM-C008",
    );
    let bad = place.write("bad.yaml", "job: x\ncommnd: [true]\n");
    assert_error(
        &place,
        place.ctl(&["run", &bad]),
        2,
        "error: DIR/work/bad.yaml:2:1: unknown field \"commnd\"; did you mean \"command\"?\n  \
         more: prismctl explain PRISM-R001",
    );
    let full = OpenOptions::new().write(true).open("/dev/full");
    let mut command = place.command("prismctl");
    let result = command
        .args(["explain", "PRISM-C007"])
        .stdout(full.expect("Linux has it"))
        .output()
        .expect("prismctl starts");
    let output = Output {
        name: "prismctl explain > /dev/full".to_owned(),
        code: result.status.code(),
        stdout: String::new(),
        stderr: String::from_utf8_lossy(&result.stderr).into_owned(),
    };
    assert_error(
        &place,
        output,
        1,
        "error: cannot write the output: No space left on device\n  \
         more: prismctl explain PRISM-C007",
    );
}

#[test]
fn unreachable_or_foreign_server_errors() {
    let place = TestEnv::new();
    assert_error(
        &place,
        place.ctl(&["info"]),
        4,
        "error: no server is configured\n  \
         next: start one here with `prismd dev`, or select one with --api or `prismctl context add`\n  \
         more: prismctl explain PRISM-C002",
    );
    assert_error(
        &place,
        place.ctl(&["info", "--api", "http://127.0.0.1:9"]),
        4,
        "error: cannot reach the server at http://127.0.0.1:PORT: Connection refused; nothing was sent\n  \
         next: restart the server with its usual settings, or select another with --api or --context\n  \
         more: prismctl explain PRISM-C003",
    );
    let lost = fake_server(b"");
    assert_error(
        &place,
        place.ctl(&["node", "cordon", "n1", "--timeout", "1s", "--api", &lost]),
        4,
        "error: the connection to http://127.0.0.1:PORT was lost before the response arrived (connection closed before \
         message completed); it is not known whether the request was applied\n  \
         next: check with: prismctl events; a `job submit` is safe to repeat with --key KEY\n  \
         more: prismctl explain PRISM-C004",
    );
    let other = fake_server(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi");
    assert_error(
        &place,
        place.ctl(&["info", "--api", &other]),
        2,
        "error: the response from http://127.0.0.1:PORT is not from the prism API (cannot parse the response: \
         expected value at line 1 column 1); check the address in your context\n  \
         next: check the address: prismctl context ls\n  \
         more: prismctl explain PRISM-C005",
    );
}

/// Starts a fake server that replies to every request with `response`, and returns its URL.
fn fake_server(response: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it has an address");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            // I/O errors from clients that disconnect early are irrelevant here.
            let _ = stream.read(&mut [0; 8192]);
            let _ = stream.write_all(response);
        }
    });
    format!("http://{address}")
}

#[test]
fn rejected_request_errors() {
    let server = SERVER.get();
    let place = &server.place;
    assert_error(
        place,
        server.ctl(&["job", "get", "nosuch"]),
        1,
        "error: there is no job \"nosuch\"\n  next: prismctl job ls\n  \
         more: prismctl explain PRISM-R002 (request ID)",
    );
    server
        .ctl(&["sandbox", "create", "--name", "taken"])
        .expect(0);
    assert_error(
        place,
        server.ctl(&["sandbox", "create", "--name", "taken"]),
        1,
        "error: the name is taken by the active sandbox ID; delete it or use another; nothing was changed\n  \
         next: prismctl sandbox ls\n  more: prismctl explain PRISM-R003 (request ID)",
    );
    assert_error(
        place,
        server.ctl(&["sandbox", "exec", "taken", "--", "nosuch"]),
        127,
        "error: the command did not start: program not found: nosuch\n  \
         next: list the available programs: prismctl sandbox exec taken -- ls /usr/bin\n  \
         more: prismctl explain PRISM-T005",
    );
    server.ctl(&["sandbox", "rm", "taken"]).expect(0);
    let submit = |word: &str| {
        let args = [
            "job", "submit", "--key", "k", "--name", "once", "--wait", "--", "echo", word,
        ];
        server.ctl(&args)
    };
    submit("a").expect(0);
    assert_error(
        place,
        submit("b"),
        1,
        "error: this idempotency key was already used for a different request; use a new key for a new request; nothing was changed\n  \
         more: prismctl explain PRISM-R005 (request ID)",
    );
    assert_error(
        place,
        server.ctl(&["job", "cancel", "once"]),
        1,
        "error: job ID has finished (COMPLETED); it cannot be cancelled; nothing was changed\n  \
         next: prismctl job get once\n  more: prismctl explain PRISM-R004 (request ID)",
    );
}

#[test]
fn authentication_and_permission_errors() {
    let server = SERVER.get();
    let place = &server.place;
    let ctl_with_token = |token: &str, args: &[&str]| {
        let mut command = place.command("prismctl");
        command.args(args).env("PRISM_TOKEN", token);
        place.launch(command).wait(TIMEOUT)
    };
    assert_error(
        place,
        ctl_with_token("wrong", &["job", "ls"]),
        1,
        "error: expected one authorization header of the form `Bearer pt_<id>_<secret>`; get a token with `prismctl token create`\n  \
         next: the token came from PRISM_TOKEN, which overrides the context: unset it, or ask an administrator to run `prismctl token create NAME`\n  \
         more: prismctl explain PRISM-A001 (request ID)",
    );
    let args = ["token", "create", "eye", "--role", "viewer"];
    let token = server.ctl(&args).expect(0).stdout;
    assert_error(
        place,
        ctl_with_token(token.trim(), &["node", "cordon", "n1"]),
        1,
        "error: token \"eye\" has the viewer role; this request needs operator; nothing was changed\n  \
         next: ask an administrator for a token with this permission: prismctl token create NAME --role ROLE\n  \
         more: prismctl explain PRISM-A002 (request ID)",
    );
}

/// Runs `prismd dev` with extra arguments until it exits.
fn dev(place: &TestEnv, args: &[&str]) -> Output {
    let mut command = place.command("prismd");
    command.arg("dev").args(args);
    place.launch(command).wait(TIMEOUT)
}

#[test]
fn server_startup_errors() {
    let server = SERVER.get();
    let place = &server.place;
    let data = place.data();
    let data = data.to_string_lossy();
    assert_error(
        place,
        dev(place, &["--data-dir", &data]),
        1,
        "error: DIR/data is in use by process PID; stop that process, or use another directory\n  \
         next: run prismctl info, or use another directory: --data-dir DIR\n  \
         more: prismctl explain PRISM-D001",
    );
    let unusable = dev(place, &["--data-dir", "/proc/none"]);
    if rustix::process::geteuid().is_root() {
        assert_error(
            place,
            unusable,
            1,
            "error: cannot use the data directory /proc/none: No such file or directory; nothing was started; choose \
             another with --data-dir\n  next: choose a directory that this user can write to: --data-dir DIR\n  \
             more: prismctl explain PRISM-D002",
        );
    } else {
        prism_test_kit::assert_contains!(
            unusable.expect(1).stderr,
            "permission denied",
            "PRISM-D002"
        );
    }
    assert_error(
        place,
        dev(
            place,
            &["--data-dir", "other", "--api", &server.api().address],
        ),
        1,
        "error: cannot listen on 127.0.0.1:PORT: Address already in use; nothing was started; choose another \
         address with --api\n  next: use a free port: --api 127.0.0.1:PORT, or `api` in the configuration file\n  more: prismctl explain PRISM-D006",
    );
}

#[test]
#[long]
fn damaged_or_newer_data_errors() {
    let mut server = Server::start();
    server.stop().expect(0);
    let place = &server.place;
    let data = place.data();
    let format = data.join("store/format");
    let original = fs::read(&format).expect("the store says its format");
    fs::write(&format, b"garbage").expect("our own file");
    let output = dev(
        place,
        &["--api=127.0.0.1:0", "--data-dir", &data.to_string_lossy()],
    );
    let stderr = normalize(&output.stderr, place);
    assert_contains!(stderr, "DIR/data/store/format is damaged at offset");
    assert_contains!(stderr, "more: prismctl explain PRISM-D003");
    output.expect(1);
    fs::write(&format, "prism-store 9 1 0\n").expect("our own file");
    assert_error(
        place,
        dev(
            place,
            &["--api=127.0.0.1:0", "--data-dir", &data.to_string_lossy()],
        ),
        1,
        "error: DIR/data/store/format has format 9, but this version reads up to 1; use the version that wrote it\n  \
         next: start the version of prismd that wrote it, or a newer one\n  more: prismctl explain PRISM-D005",
    );
    fs::write(&format, original).expect("our own file");
    server.restart();
}

#[test]
fn full_disk_error() {
    let place = TestEnv::new();
    let prismd = place.command("prismd").get_program().to_owned();
    let mut command = place.command("prismd");
    // A file size limit simulates a full disk without needing a mount.
    let script = "trap '' XFSZ; ulimit -f 64; exec \"$0\" dev --api 127.0.0.1:0 --data-dir \"$1\"";
    let mut limited = Command::new("sh");
    limited.args(["-c", script]).arg(prismd).arg(place.data());
    for (name, value) in command.get_envs() {
        limited.env(name, value.unwrap_or_default());
    }
    command = limited;
    command.current_dir(place.work());
    let output = place.launch(command).wait(TIMEOUT);
    let stderr = normalize(&output.stderr, &place);
    assert_eq!(output.code, Some(70), "{stderr}");
    assert_contains!(stderr, "error: cannot write DIR/data/store/");
    assert_contains!(stderr, ": File too large; the store is stopping");
    assert!(
        stderr.ends_with("more: prismctl explain PRISM-D004\n"),
        "{stderr}"
    );
}

#[test]
fn supervisor_startup_error() {
    let place = TestEnv::new();
    let data = place.data();
    // Put a directory at the path of the supervisor's lock file.
    fs::create_dir_all(data.join("supervisor/supervisor.lock")).expect("our own directory");
    let output = dev(
        &place,
        &["--api=127.0.0.1:0", "--data-dir", &data.to_string_lossy()],
    );
    let stderr = normalize(&output.stderr, &place);
    assert_eq!(output.code, Some(1), "{stderr}");
    assert_contains!(
        stderr,
        "the supervisor of DIR/data/supervisor did not start"
    );
    assert!(
        stderr.ends_with("  next: prismctl doctor\n  more: prismctl explain PRISM-N001\n"),
        "{stderr}"
    );
}

#[test]
#[long]
fn pending_and_failure_reasons_link_to_a_page() {
    let server = Server::start_with(&["--pressure-threshold", "0"]);
    let id = server.submit(&json!({"job": "pressed", "command": ["true"]}));
    let explanation = prism_e2e::until("the guard to be on", || {
        let explanation = server.ctl(&["explain", &id]).expect(0).stdout;
        explanation.contains("pressure").then_some(explanation)
    });
    assert_contains!(explanation, "prismctl explain PRISM-P003");
    let server = SERVER.get();
    let large = json!({"job": "large", "command": ["true"], "resources": {"cpu": "4000"}});
    let id = server.submit(&large);
    let explanation = server.ctl(&["explain", &id]).expect(0).stdout;
    assert_contains!(explanation, "prismctl explain PRISM-P001");
    server.ctl(&["job", "cancel", &id]).expect(0);
    for (command, code) in [("exit 3", "PRISM-T001"), ("kill -TERM $$", "PRISM-T002")] {
        let small = json!({"cpu": "50m"});
        let spec = json!({"job": "ended", "command": ["sh", "-c", command], "resources": small});
        let id = server.submit(&spec);
        server.finished(&id);
        let explanation = server
            .ctl(&["explain", &format!("{id}.0")])
            .expect(0)
            .stdout;
        assert_contains!(explanation, &format!("prismctl explain {code}"));
    }
}

#[test]
fn explain_shows_the_signal_and_stderr_tail() {
    let server = SERVER.get();
    let command = "echo one >&2; echo reading >&2; kill -SEGV $$";
    let spec = json!({"job": "crashed", "command": ["sh", "-c", command]});
    let id = server.submit(&spec);
    server.finished(&id);
    let task = format!("{id}.0");
    let explanation = server.ctl(&["explain", &task]).expect(0).stdout;
    assert_contains!(explanation, "signal 11 (segmentation fault): reading");
    let lines: Vec<&str> = explanation.lines().map(str::trim).collect();
    assert!(
        lines
            .windows(2)
            .any(|w| w[0].ends_with("one") && w[1] == "reading"),
        "{explanation}"
    );
}

#[test]
fn explain_labels_the_stdout_tail_as_last_output() {
    let server = SERVER.get();
    let command = r"printf 'one\n\ttwo\nthree\n'; exit 1";
    let id = server.submit(&json!({"job": "told", "command": command}));
    server.finished(&id);
    let task = format!("{id}.0");
    let explanation = server.ctl(&["explain", &task]).expect(0).stdout;
    assert_contains!(explanation, "last output");
    assert!(
        explanation.contains("    two") && !explanation.contains("stderr"),
        "{explanation}"
    );
}

#[test]
fn results_report_that_a_failed_task_printed_nothing() {
    let server = SERVER.get();
    let id = server.submit(&json!({"job": "silent", "command": "exit 1"}));
    server.finished(&id);
    let listed = server.ctl(&["job", "results", &id]).expect(0).stdout;
    let expected = "exit_code: it ended with code 1 and printed nothing";
    assert_contains!(listed, expected);
}

/// Returns every error code with its name, checking that `prismctl explain` prints the code's page.
fn codes(place: &TestEnv) -> Vec<(String, String)> {
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/errors");
    let mut all = Vec::new();
    let Ok(entries) = fs::read_dir(pages) else {
        // Outside a checkout there are no pages to compare with.
        return all;
    };
    for entry in entries {
        let path = entry.expect("the directory can be read").path();
        let code = path
            .file_stem()
            .expect("a name")
            .to_string_lossy()
            .into_owned();
        let page = place.ctl(&["explain", &code]).expect(0).stdout;
        assert_eq!(page, fs::read_to_string(&path).expect("a page"), "{code}");
        let title = page.lines().next().unwrap_or_default();
        let name = title
            .split([' ', ':'])
            .nth(2)
            .unwrap_or_default()
            .to_owned();
        all.push((code, name));
    }
    all
}

#[test]
#[long]
fn every_error_code_has_a_test() {
    let place = TestEnv::new();
    let all = codes(&place);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let listed = Command::new("find")
        .args(["crates", "test", "-name", "*.rs", "-path", "*/tests/*"])
        .current_dir(&root)
        .output()
        .expect("find runs");
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    let mut tests: Vec<String> = listed
        .lines()
        .filter_map(|path| fs::read_to_string(root.join(path)).ok())
        .collect();
    // Include the unit tests of the module that converts errors to responses.
    tests.extend(fs::read_to_string(
        root.join("crates/api/gateway/src/handler/api_error.rs"),
    ));
    let is_tested = |code: &str, name: &str| {
        let camel: String = name
            .split('_')
            .map(|w| w[..1].to_uppercase() + &w[1..])
            .collect();
        let forms = [
            code.to_owned(),
            format!("\"{name}\""),
            format!("Reason::{camel}"),
            format!("StopCause::{camel}"),
        ];
        tests.iter().any(|t| forms.iter().any(|f| t.contains(f)))
    };
    let missing: BTreeSet<&String> = all
        .iter()
        .filter(|(code, name)| !is_tested(code, name))
        .map(|(code, _)| code)
        .collect();
    assert!(missing.is_empty(), "no test meets {missing:?}");
}
