//! Tests that sandbox commands behave as they do in a local terminal.
//!
//! The scripts use a sandbox named `box` and the helpers in `src/shell.rs`: `sb` is `prismctl
//! sandbox`, `inside` runs a script in `box`, and `soon` retries until success. `same` asserts
//! equality, `ends` an exit code, and `fails` an error message.

use prism_test_kit::{long, needs};

use super::{ISOLATION, with_box};

#[test]
#[long]
#[needs(procps)]
fn sigint_and_sigquit_reach_the_foreground_child() {
    with_box(
        r#"
for key in INT:130 QUIT:131; do
    prismctl sandbox exec box -- sh -c 'sleep 600; touch next' &
    soon inside 'pgrep -x sleep'; soon grep -E 'SigCgt:.*[67ef]$' /proc/$!/status
    kill -${key%:*} $!; ends ${key#*:} wait $!
    soon inside '! pgrep -x sleep && ! test -e next'
done
"#,
    );
}

#[test]
#[long]
#[needs(procps)]
fn time_limit_and_kill_stop_exactly_the_process_tree_of_the_command() {
    with_box(
        r#"
inside 'tail -f /dev/null &'
stubborn='(trap "" TERM; sleep 600 &); setsid sleep 600 & sleep 600'
ends 124 sb exec --time-limit 2s box -- sh -c "$stubborn"; inside '! pgrep -x sleep'
id=$(sb exec -d box -- sh -c "$stubborn"); soon inside 'test $(pgrep -cx sleep) = 3'
sb execs box | grep "$id.*running"; sb kill -s KILL box "${id:0:12}"
ends 137 sb attach box "$id"; inside '! pgrep -x sleep && pgrep tail'
"#,
    );
}

#[test]
#[long]
#[needs(procps)]
fn closing_the_terminal_sends_sighup() {
    with_box(
        r#"
python3 -c '
import os, pty, select, signal, time
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # nohup may have started the tests
pid, window = pty.fork()
if pid == 0: os.execlp("prismctl", *"prismctl sandbox exec -it box -- sh -c".split(), "read x; echo up; sleep 600; true")
said = b""
for _ in range(600):
    os.write(window, b"\n"); time.sleep(0.2)
    if select.select([window], [], [], 0)[0]: said += os.read(window, 9999)
    if b"up" in said: break
assert b"up" in said, said
os.close(window); os.waitpid(pid, 0)'
soon inside '! pgrep -x sleep'
"#,
    );
}

#[test]
#[long]
fn a_background_process_can_print_after_its_terminal_session_ends() {
    with_box(
        r#"
python3 -c 'import pty, sys; pty.spawn(sys.argv[1:])' prismctl sandbox exec -t box -- bash -mc '(until [ -e go ]; do sleep 0.1; done; seq 100000 && touch printed) &'
inside 'touch go'; soon inside 'test -e printed'
"#,
    );
}

#[test]
#[long]
fn ctrl_c_stops_the_calling_shell_loop() {
    with_box(
        r#"
python3 -c '
import os, pty, signal
for verb in ["sandbox exec box", "job submit --wait", "run"]:
    pid, window = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execlp("bash", "bash", "-c", f"for s in 600 0; do prismctl {verb} -- sh -c \"sleep $s & echo up; wait\"; touch went-on; done")
    said = b""
    while b"up" not in said and b"running" not in said: said += os.read(window, 9999)
    os.write(window, b"\x03")
    try:
        while os.read(window, 9999): pass
    except OSError: pass
    assert os.WTERMSIG(os.waitpid(pid, 0)[1]) == signal.SIGINT and not os.path.exists("went-on"), verb'
"#,
    );
}

#[test]
#[long]
fn stdout_and_stderr_keep_their_order_when_merged() {
    with_box(
        r#"
same "$(inside 'for n in $(seq 1 2 200); do echo $n > /dev/stdout; echo $((n + 1)) > /dev/stderr; done' 2>&1)" "$(seq 200)"
same "$(inside 'echo out; echo err >&2' 2> /dev/null)" out
"#,
    );
}

#[test]
#[long]
fn old_output_is_dropped_at_the_limit_and_reported() {
    with_box(
        r#"
first=$(sb exec -d box -- head -c 15000000 /dev/zero); sb attach box "$first" > /dev/null
for _ in 1 2 3 4 5 6; do inside 'head -c 15000000 /dev/zero' > /dev/null; done
soon fails dropped sb attach box "$first"; fails dropped sb logs box --exec "$first"
"#,
    );
}

#[test]
#[long]
fn env_comes_from_the_caller_and_env_files() {
    with_box(
        r#"
printf 'A="x y"\r\nB=file\r\n' > .env
same "$(B=ours sb exec --env-file .env -e B box -- printenv A B | xargs)" 'x y ours'
"#,
    );
}

#[test]
#[long]
fn a_command_that_calls_ptrace_traceme_exits_normally() {
    with_box(
        r#"
ends 7 sb exec box -- python3 -c 'import ctypes, os; ctypes.CDLL(None).ptrace(0, 0, 0, 0); os.execlp("sh", "sh", "-c", "exit 7")'
"#,
    );
}

#[test]
#[long]
fn a_user_has_a_home_and_sudo_where_sandboxes_have_users() {
    with_box(
        r#"
same "$(inside 'sudo -nE A=1 printenv A')" 1
same "$(sb exec box -- sudo -i printf '[%s]' '$HOME' "a 'b' *" '')" "[/root][a 'b' *][]"
fails 'no user "anna"' sb exec -u anna box -- true
inside 'touch f; chown nobody f' || { [ $UID != 0 ]; fails 'only the root user' sb exec -u user box -- true; exit; }
as_user() { sb exec -u user box -- sh -ec "$1"; }
inside 'mkdir -p /home/user/.config; git init -q project'; as_user 'touch ~/.config/f'; inside 'git -C project status'
sb exec -u user -e PATH=/usr/bin:/bin box -- sudo useradd bob
same "$(as_user 'touch ~/a b; id -un; echo ~; sudo chown 7 b; sudo -u nobody id -un' | xargs)" 'user /home/user nobody'
touch sent; sb cp sent box:; as_user 'test -O .; echo more >> sent; sudo -s cd /root'
fails denied as_user 'touch /etc/f'; fails 'only root' inside 'sudo -u nobody sudo true'
"#,
    );
}

#[test]
#[long]
fn commands_do_not_inherit_ignored_signals_from_the_server() {
    prism_e2e::Server::not_started(prism_e2e::TestEnv::new()).bash(&ISOLATION.script(
        r#"
prismd dev $server_flags --api=127.0.0.1:0 > log 2>&1 &
soon grep 'is ready' log; soon sb create --name box
same "$(( 0x$(sb exec box -- awk '/SigIgn/ {print $2}' /proc/self/status) ))" 0
sb rm box; kill $!; wait
"#,
    ));
}

#[test]
#[long]
fn output_through_process_substitution_is_not_lost_at_exit() {
    // Retry, because on a busy machine the logging process may miss the deadline for late output.
    with_box(
        r#"logged() { same "$(inside 'exec > >(sleep 0.05; cat); echo last')" last; }; soon logged"#,
    );
}

#[test]
#[long]
fn the_working_directory_accepts_tilde_and_relative_paths() {
    with_box(
        r#"same "$(sb exec -w '~' box -- pwd) $(sb exec -w src box -- pwd)" '/root /work/src'"#,
    );
}

#[test]
#[long]
fn a_user_can_edit_earlier_uploads_and_use_sudo_with_any_path() {
    with_box(
        r#"
inside 'touch f; chown nobody f' || { [ $UID != 0 ]; skip_optional 'the sandbox has only one user'; }
mkdir project; touch project/a; sb cp project box:; sb exec -u nobody box -- true
sb exec -u user -w '~/fresh/er' box -- sh -ec 'test -O .; echo more >> /work/project/a; touch /work/project/b'
same "$(sb exec -u user -e PATH=/usr/bin:/bin box -- sudo id -u)" 0
same "$(inside 'su - root -c "sudo id -u"')" 0
"#,
    );
}

#[test]
#[long]
fn shared_memory_is_empty_at_each_start() {
    with_box(
        r#"
inside 'mkdir /dev/shm/many; touch /dev/shm/one /dev/shm/many/two kept'
sb stop box; sb start box; same "$(inside 'ls -A /dev/shm/; ls')" kept
"#,
    );
}

#[test]
#[long]
fn a_command_accepts_thousands_of_arguments() {
    with_box(r#"same "$(sb exec box -- sh -c 'echo $#' sh $(seq -f 'src/file-%g.py' 5000))" 5000"#);
}

#[test]
#[long]
fn a_command_interrupted_by_a_sandbox_stop_fails() {
    with_box(
        r#"
sb exec box -- sh -c 'trap "exit 0" TERM; touch begun; sleep 600 & wait' & command=$!
soon inside 'test -e begun'; sb stop box; ends 143 wait $command
"#,
    );
}

#[test]
#[long]
fn utf8_split_across_writes_arrives_intact() {
    let server = with_box("");
    let code = "import os, time\nall = '日本語'.encode() * 1000\nfor at in range(0, 9000, 1000): os.write(1, all[at:at + 1000]); time.sleep(0.05)";
    let body = serde_json::json!({"argv": ["python3", "-c", code]});
    let response = server
        .api()
        .post("/api/v1/sandboxes/box/exec?stream=true", &body);
    let events = response.text();
    let events = events
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    let text: String = events
        .filter_map(|event| Some(event["text"].as_str()?.to_owned()))
        .collect();
    assert_eq!(text, "日本語".repeat(1000));
}

#[test]
#[long]
fn a_login_shell_reads_profile_d() {
    with_box(
        r#"same "$(inside 'echo export A=1 > /etc/profile.d/a.sh; bash -lc "printenv A"')" 1"#,
    );
}

#[test]
#[long]
fn an_oom_kill_is_reported_only_to_the_affected_command() {
    with_box(
        r#"other=$(sb exec -d box -- sh -c 'while [ ! -e over ]; do sleep 0.1; done; exit 1')
inside 'python3 -c "b\"x\" * (600 << 20)" | cat' 2> said; grep -i memory said
inside 'touch over'; ends 1 sb attach box "$other" 2> said; same "$(cat said)" ''"#,
    );
}

#[test]
#[long]
fn a_zero_timeout_means_no_limit() {
    let server = with_box(r#"sb exec --time-limit 0 box -- sleep 0.3"#);
    let body = serde_json::json!({"timeout": "0"});
    let sandbox = server.api().post("/api/v1/sandboxes/box/timeout", &body);
    assert!(sandbox.expect(200).json()["expires"].is_null());
}

#[test]
fn the_end_of_input_reaches_a_command_on_a_terminal() {
    let server = with_box("");
    let (api, path) = (server.api(), "/api/v1/sandboxes/box");
    let body = serde_json::json!({"id": "wc", "argv": ["wc", "-c"], "stdin": true, "tty": {"rows": 24, "columns": 80}});
    api.post(&format!("{path}/exec"), &body);
    api.send(
        "POST",
        &format!("{path}/execs/wc/input?eof=true"),
        &[],
        b"abc",
    )
    .expect(204);
    let exec = api.get(&format!("{path}/execs/wc?wait=20")).json();
    assert_eq!(exec["exit"]["code"], 0, "{exec}");
}

#[test]
#[long]
fn input_for_a_finished_command_is_rejected() {
    with_box(
        r#"
id=$(sb exec -d -i box -- cat); same "$(echo one | sb attach -i box $id)" one
fails 'accepts no input' sb attach -i box $id <<< two; same "$(sb logs box --exec ${id::-2})" one
"#,
    );
}

#[test]
#[long]
fn a_login_shell_has_a_utf8_locale_and_cannot_read_shadow() {
    with_box(
        r#"
inside 'touch f; chown nobody f' || { [ $UID != 0 ]; skip_optional 'the sandbox has only one user'; }
inside 'echo user:secret | chpasswd'
same "$(inside "su - user -c 'echo \$LANG; test -r /etc/shadow || echo closed'" | xargs)" 'C.UTF-8 closed'
same "$(sb exec -u user box -- sudo grep -c ^root: /etc/shadow)" 1
"#,
    );
}

#[test]
#[long]
fn a_command_whose_stdout_closes_exits_with_141() {
    with_box(
        r#"
first() { inside 'for _ in {1..600}; do echo line; sleep 0.1; done' | head -n 1; }
ends 141 first
"#,
    );
}

#[test]
#[long]
#[needs(procps)]
fn typeahead_arrives_and_hangup_spares_disowned_jobs() {
    with_box(
        r#"
cat > window.py <<'END'
import os, pty
pid, window = pty.fork()
if pid == 0:
    os.execvp('prismctl', 'prismctl sandbox exec -i -t box -- bash --norc'.split())
os.write(window, b'sleep 901 & disown; sleep 902 & sleep 0.2; echo $((6 * 7))!\n')
seen = b''
while b'42!' not in seen:
    seen += os.read(window, 4096)
os.close(window); os.waitpid(pid, 0)
END
timeout 60 python3 window.py
soon inside '! pgrep -fx "sleep 902"'; inside 'pgrep -fx "sleep 901"'
"#,
    );
}

#[test]
#[long]
fn sighup_is_repeated_if_the_command_survives_it() {
    with_box(
        r#"
cat > window.py <<'END'
import os, pty
pid, window = pty.fork()
if pid == 0:
    os.execvp('prismctl', 'prismctl sandbox exec -i -t box -- python3 -c'.split() + ['''from signal import *
pthread_sigmask(SIG_BLOCK, [SIGHUP]); print("ready"); sigwait([SIGHUP]); sigwait([SIGHUP]); open("ended", "w")'''])
seen = b''
while b'ready' not in seen:
    seen += os.read(window, 4096)
os.close(window); os.waitpid(pid, 0)
END
timeout 60 python3 window.py; soon inside 'test -e ended'
"#,
    );
}

#[test]
#[long]
fn exec_warns_only_if_background_output_will_be_discarded() {
    with_box(
        r#"
prismctl sandbox exec box -- sh -c 'sleep 600 & echo started' > out 2> said
same "$(cat out)" started; grep 'later output is discarded' said
prismctl sandbox exec box -- sh -c 'exec > log 2>&1; sleep 600 &' 2> said
same "$(grep -c discarded said)" 0
"#,
    );
}
