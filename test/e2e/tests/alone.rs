//! Tests that the README's first command works regardless of any earlier `prismd dev`, and that an explicitly selected server is
//! never silently replaced.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;

use prism_e2e::{Output, Server, TIMEOUT, TestEnv, until};
use prism_test_kit::long;
use rustix::process::Signal;

/// Runs the hello job with whatever context is current, such as one left by `prismd dev`.
fn run_hello_job(env: &TestEnv) -> Output {
    env.ctl(&["run", &TestEnv::repo("examples/hello-job/job.yaml")])
}

/// Asserts that the job falls back to a local run, with one line on stderr that gives `reason`.
#[track_caller]
fn assert_runs_locally(env: &TestEnv, reason: &str) {
    let out = run_hello_job(env).expect(0);
    assert!(out.stdout.contains("hello from task 7 of 8"), "{out:?}");
    let notices: Vec<&str> = out
        .stderr
        .lines()
        .filter(|l| l.contains("prismd dev"))
        .collect();
    assert_eq!(notices.len(), 1, "{}", out.stderr);
    assert!(notices[0].contains(reason), "{}", notices[0]);
    assert!(
        notices[0].ends_with("running locally instead"),
        "{}",
        notices[0]
    );
}

fn api_address(server: &Server) -> SocketAddr {
    let address = server.api().address.parse();
    address.expect("the kit knows where its server listens")
}

#[test]
#[long]
fn run_falls_back_to_local_when_the_dev_node_is_down() {
    let mut server = Server::start();
    server.stop().expect(0);
    assert_runs_locally(&server.place, "has stopped");
    server.restart();
    server.kill();
    assert_runs_locally(&server.place, "has stopped");
}

#[test]
#[long]
fn run_falls_back_when_another_program_has_the_dev_port() {
    let mut server = Server::start();
    let address = api_address(&server);
    server.stop().expect(0);
    let listener = TcpListener::bind(address).expect("its port is free again");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            // I/O errors from clients that disconnect early are irrelevant here.
            let _ = stream.read(&mut [0; 8192]);
            let page = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\nconnection: close\r\n\r\nhello";
            let _ = stream.write_all(page.as_bytes());
        }
    });
    assert_runs_locally(&server.place, "another program is using its port");
}

#[test]
#[long]
fn run_falls_back_when_another_server_has_the_dev_port() {
    let mut server = Server::start();
    let address = api_address(&server);
    server.stop().expect(0);
    let _other = Server::start_with(&[&format!("--api={address}")]);
    assert_runs_locally(&server.place, "another server is using its address");
}

#[test]
#[long]
fn run_fails_when_an_explicitly_selected_server_is_down() {
    let env = TestEnv::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it has an address");
    drop(listener);
    let api = format!("http://{address}");
    env.ctl(&["context", "add", "lab", "--api", &api]).expect(0);
    let out = run_hello_job(&env).expect(4);
    assert!(out.stderr.contains("--local"), "{}", out.stderr);
    assert!(out.stdout.is_empty(), "{}", out.stdout);
    let file = TestEnv::repo("examples/hello-job/job.yaml");
    env.ctl(&["run", "--local", &file]).expect(0);
}

/// A larger node can never join a local run, so the job is rejected instead of queued.
#[test]
fn local_run_rejects_only_jobs_that_exceed_the_machine() {
    let env = TestEnv::new();
    let job = |resources: &str| {
        let text = format!("job: one\ncommand: [\"true\"]\nresources: {resources}\n");
        env.ctl(&["run", &env.write("one.yaml", text)])
    };
    let stderr = job("{cpu: 4000}").expect(2).stderr;
    assert!(stderr.contains("each task requests 4000 cpu"), "{stderr}");
    job("{disk: 50Mi}").expect(0);
}

#[test]
#[long]
fn a_run_that_nohup_started_outlives_its_terminal() {
    let env = TestEnv::new();
    let job = "job: night\ncommand: [sh, -c, \"sleep 2; echo done\"]\nresources: {cpu: 100m, memory: 32Mi}\n";
    let job = env.write("job.yaml", job);
    let prismctl = env.command("prismctl");
    let mut command = env.command("/usr/bin/nohup");
    command.arg(prismctl.get_program()).args(["run", &job]);
    let running = env.launch(command);
    until("the job", || {
        running.stderr().contains("job night").then_some(())
    });
    running.signal(Signal::HUP);
    let output = running.wait(TIMEOUT).expect(0);
    assert!(output.stdout.contains("done"), "{output:?}");
}

#[test]
fn host_volumes_are_mounted_and_respect_read_only() {
    let env = TestEnv::new();
    let path = |name: &str| env.work().join(name);
    for dir in ["disk/scans", "project/out"] {
        std::fs::create_dir_all(path(dir)).expect("a folder is made");
    }
    // Exceeds the upload limit.
    std::fs::write(path("disk/scans/one.bin"), vec![7; 20_000_000]).expect("a file is written");
    std::os::unix::fs::symlink(path("disk/scans"), path("project/data")).expect("a link is made");
    let job = "job: read\ncommand: 'wc -c <data/one.bin; ls /table; cat data/one.bin | wc -c >out/bytes; ! touch data/two'\n\
        volumes: ['data:data:ro', out, {path: ../disk, at: /table, read_only: true}]\n";
    std::fs::write(path("project/read.yaml"), job).expect("a file is written");
    // Also check that new files respect the user's umask.
    let prismctl = env.command("prismctl");
    let mut shell = std::process::Command::new("sh");
    let envs = prismctl.get_envs();
    shell.envs(envs.filter_map(|(name, value)| Some((name, value?))));
    shell.args(["-c", "umask 027 && exec \"$0\" run project/read.yaml"]);
    shell.arg(prismctl.get_program()).current_dir(env.work());
    let out = shell.output().expect("there is a shell");
    assert!(out.status.success(), "{out:?}");
    let logs = env.ctl(&["job", "logs", "read"]).expect(0).stdout;
    assert_eq!(logs, "20000000\nscans\n");
    let written = std::fs::read_to_string(path("project/out/bytes")).expect("it was written");
    assert_eq!(written.trim(), "20000000");
    let mode = std::fs::metadata(path("project/out/bytes")).expect("it is there");
    assert_eq!(mode.permissions().mode() & 0o777, 0o640);
    assert!(!path("disk/scans/two").exists());
}

#[test]
#[long]
fn hint_for_an_absolute_path_suggests_a_volume_not_an_upload() {
    let env = TestEnv::new();
    env.write("in.csv", "1\n");
    let stderr_of = |name: &str| env.ctl(&["run", "--", "cat", name]).stderr;
    assert!(stderr_of("in.csv").contains("--file in.csv"));
    let full = stderr_of(&env.work().join("in.csv").to_string_lossy());
    assert!(
        full.contains("--volume") && !full.contains("--file"),
        "{full}"
    );
}

#[test]
fn host_volumes_on_a_server_require_allow_plain() {
    let server = Server::start();
    let host_file = server.place.work().join("shown");
    std::fs::write(&host_file, "it\n").expect("a file is written");
    let job = format!(
        "job: look\ncommand: cat shown\nvolumes: ['{}']\n",
        host_file.display()
    );
    let file = server.place.write("look.yaml", job);
    server
        .place
        .ctl(&["job", "submit", "--queue", &file])
        .expect(0);
    let explanation = server.place.ctl(&["explain", "look"]).expect(0).stdout;
    assert!(explanation.contains("--allow host-paths"), "{explanation}");
}

#[test]
#[long]
fn a_run_works_where_a_preloaded_library_starts_a_thread() {
    let env = TestEnv::new();
    let source = "#include <pthread.h>\n#include <unistd.h>\n\
        static void *idle(void *none) { for (;;) pause(); return none; }\n\
        __attribute__((constructor)) static void begin(void) { pthread_t t; pthread_create(&t, 0, idle, 0); }\n";
    let source = env.write("threaded.c", source);
    let library = env.work().join("threaded.so");
    let mut cc = std::process::Command::new("cc");
    cc.args(["-shared", "-fPIC", "-pthread", &source, "-o"])
        .arg(&library);
    assert!(cc.current_dir(env.work()).status().unwrap().success());
    let mut run = env.command("prismctl");
    run.args(["run", "--", "echo", "ran"])
        .env("LD_PRELOAD", &library);
    assert_eq!(env.launch(run).wait(TIMEOUT).expect(0).stdout, "ran\n");
}
