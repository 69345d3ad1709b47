//! Tests terminal behaviour: output fits 80 columns, sandbox terminals act like local ones, watched lists update, and piped
//! output has no colour or progress bar.

use std::process::Command;

use prism_e2e::{Output, SharedServer, TIMEOUT, TestEnv};
use prism_test_kit::{assert_contains, every_test, long};
use serde_json::{Value, json};

every_test!(also_as_user);

static SERVER: SharedServer = SharedServer::new();

/// Python script that runs a program on a pseudo-terminal. Each step waits for a text, then types
/// input or changes the width (`cols=N`). Exits with the program's code (130 for an interrupt), and
/// kills the program if a text never appears.
const DRIVER: &str = r#"
import fcntl, json, os, pty, select, signal, struct, sys, termios, time
columns, steps, argv = int(sys.argv[1]), json.loads(sys.argv[2]), sys.argv[3:]
def size(fd, columns):
    fcntl.ioctl(fd, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
pid, fd = pty.fork()
if pid == 0:
    # Before the program can ask for it.
    size(0, columns)
    # A shell has what it runs in the background ignore interrupts, and so would the tests that it runs there.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    os.execvp(argv[0], argv)
seen, at, deadline = b"", 0, time.monotonic() + 100
while time.monotonic() < deadline:
    while steps:
        found = seen.find(steps[0][0].encode(), at)
        if found < 0:
            break
        at = found + len(steps[0][0].encode())
        send = steps.pop(0)[1]
        if send.startswith("cols="):
            size(fd, int(send[5:]))
        else:
            os.write(fd, send.encode())
    if select.select([fd], [], [], 0.1)[0]:
        try:
            data = os.read(fd, 65536)
        except OSError:
            data = b""
        if not data:
            break
        seen += data
else:
    os.kill(pid, 9)
sys.stdout.buffer.write(seen)
sys.stdout.flush()
code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
os._exit(code if code >= 0 else 128 - code)
"#;

/// Runs `prismctl` on a terminal that is `columns` wide.
fn on_terminal(place: &TestEnv, columns: u16, steps: &Value, args: &[&str]) -> Output {
    on_terminal_with_env(place, columns, steps, args, &[])
}

fn on_terminal_with_env(
    place: &TestEnv,
    columns: u16,
    steps: &Value,
    args: &[&str],
    env: &[(&str, &str)],
) -> Output {
    let prismctl = place.command("prismctl");
    let mut command = Command::new("python3");
    command
        .args(["-c", DRIVER, &columns.to_string(), &steps.to_string()])
        .arg(prismctl.get_program())
        .args(args)
        .env_clear()
        .env("PRISM_REGISTRIES", "127.0.0.1,localhost")
        .current_dir(place.work());
    for (name, value) in prismctl.get_envs() {
        command.env(name, value.unwrap_or_default());
    }
    command.env_remove("NO_COLOR").env("TERM", "xterm");
    command.envs(env.iter().copied());
    place.launch(command).wait(TIMEOUT)
}

/// Removes cursor and colour escape sequences.
fn strip_ansi(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("\x1b[") {
        out.push_str(before);
        rest = after.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        rest = rest.get(1..).unwrap_or_default();
    }
    (out + rest).replace('\r', "")
}

#[track_caller]
fn assert_fits(place: &TestEnv, columns: u16, args: &[&str]) {
    let screen = strip_ansi(&on_terminal(place, columns, &json!([]), args).stdout);
    assert!(!screen.trim().is_empty(), "{args:?}");
    for line in screen.lines() {
        assert!(
            line.chars().count() <= usize::from(columns),
            "{args:?}: {line}"
        );
        assert_eq!(line.trim_end(), line, "{args:?}: blanks at the end");
    }
}

#[test]
#[long]
fn nothing_is_wider_than_80_columns() {
    let server = SERVER.get();
    let place = &server.place;
    let half = json!({"job": "half-of-it-fails", "command": ["sh", "-c", "exit $PRISM_TASK_INDEX"], "array": 2,
                      "resources": {"cpu": "50m", "memory": "16Mi"}});
    let id = server.submit(&half);
    assert_eq!(server.finished(&id)["status"], "PARTIALLY_COMPLETED");
    server
        .ctl(&["sandbox", "create", "--name", "shown"])
        .expect(0);
    for line in [
        "info",
        "node ls",
        "node top",
        "top --once",
        "job ls",
        "job get half-of-it-fails",
        "job results half-of-it-fails",
        "explain half-of-it-fails",
        "explain half-of-it-fails.1",
        "explain PRISM-C004",
        "explain out_of_memory",
        "sandbox ls",
        "sandbox get shown",
        "sweep ls",
        "image ls",
        "token ls",
        "events",
        "doctor",
        "job get nothing-of-that-name",
        "job cancel half-of-it-fails",
        "job sumbit",
        "sandbox exec shown -- nosuch",
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        assert_fits(place, 80, &args);
    }
    // A line that cannot fit overflows rather than losing part of an ID.
    for columns in [40, 80] {
        let list = strip_ansi(&on_terminal(place, columns, &json!([]), &["job", "ls"]).stdout);
        assert!(list.contains(&id), "an id is there to be copied: {list}");
    }
    for noun in ["job", "node", "sandbox", "token"] {
        assert_fits(place, 60, &[noun, "ls"]);
    }
    server.ctl(&["sandbox", "rm", "shown"]).expect(0);
}

#[test]
fn a_sandbox_terminal_supports_resize_and_ctrl_c() {
    let server = SERVER.get();
    server
        .ctl(&["sandbox", "create", "--name", "tty"])
        .expect(0);
    let steps = json!([
        ["# ", "stty size; echo term=$TERM\r"],
        ["24 80", ""],
        ["term=xterm", "cols=100"],
        // Poll until the new width reaches the sandbox.
        [
            "# ",
            "until stty size | grep -q 100; do sleep 0.05; done; echo wi''de\r"
        ],
        // Wait for the child's output first, or Ctrl-C would go to the shell.
        ["wide", "sh -c 'echo go''ing; exec sleep 600'\r"],
        ["going", "\u{3}"],
        ["# ", "exit 5\r"],
    ]);
    let args = [
        "sandbox", "exec", "-i", "-t", "tty", "--", "env", "PS1=# ", "sh",
    ];
    let output = on_terminal(&server.place, 80, &steps, &args).expect(5);
    assert_contains!(output.stdout, "^C");
    let refused = server
        .ctl(&["sandbox", "exec", "-t", "tty", "--", "true"])
        .expect(2);
    assert_contains!(refused.stderr, "needs a terminal");
    server.ctl(&["sandbox", "rm", "tty"]).expect(0);
}

#[test]
#[long]
fn a_watched_list_redraws_until_interrupted() {
    let server = SERVER.get();
    server
        .ctl(&["sandbox", "create", "--name", "watched"])
        .expect(0);
    // The sandbox's age changes, which forces a redraw.
    let steps = json!([
        ["\u{1b}[H\u{1b}[2J", ""],
        ["watched", ""],
        ["\u{1b}[H\u{1b}[2J", ""],
        ["watched", "\u{3}"]
    ]);
    let args = ["sandbox", "ls", "--watch"];
    on_terminal(&server.place, 80, &steps, &args).expect(130);
    server.ctl(&["sandbox", "rm", "watched"]).expect(0);
    // An interrupted wait reports that the job continues, and how to resume waiting.
    let steps = json!([["running", "\u{3}"]]);
    let args = [
        "job", "submit", "--wait", "--name", "long", "--cpu", "50m", "--", "sleep", "600",
    ];
    let output = on_terminal(&server.place, 80, &steps, &args).expect(130);
    assert!(
        strip_ansi(&output.stdout)
            .contains("no longer waiting; the job continues: prismctl job wait "),
        "{}",
        output.stdout
    );
    server.ctl(&["job", "cancel", "long"]).expect(0);
}

#[test]
#[long]
fn colours_and_progress_bars_require_a_capable_terminal() {
    let server = SERVER.get();
    let place = &server.place;
    let args = ["job", "submit", "--wait", "--cpu", "50m", "--", "true"];
    let drawn = on_terminal_with_env(place, 80, &json!([]), &args, &[])
        .expect(0)
        .stdout;
    assert_contains!(drawn, '█', "\x1b[32mCOMPLETED");
    let plain = on_terminal_with_env(place, 80, &json!([]), &args, &[("LC_ALL", "C")])
        .expect(0)
        .stdout;
    assert!(plain.is_ascii() && plain.contains("[####"), "{plain}");
    let grey = on_terminal_with_env(place, 80, &json!([]), &args, &[("NO_COLOR", "1")])
        .expect(0)
        .stdout;
    assert!(!grey.contains("\x1b[32m"), "{grey}");
    let dumb = on_terminal_with_env(place, 80, &json!([]), &args, &[("TERM", "dumb")])
        .expect(0)
        .stdout;
    assert!(!dumb.contains('\x1b'), "{dumb}");
    let piped = server.ctl(&args).expect(0);
    assert!(!(piped.stdout + &piped.stderr).contains('\x1b'));
    let mut command = Command::new("sh");
    let prismctl = place.command("prismctl");
    command.args([
        "-c",
        "\"$0\" events | head -1 >/dev/null; \"$0\" --help | head -1",
    ]);
    command.arg(prismctl.get_program());
    for (name, value) in prismctl.get_envs() {
        command.env(name, value.unwrap_or_default());
    }
    let output = place.launch(command).wait(TIMEOUT).expect(0);
    assert_eq!(output.stderr, "");
}
