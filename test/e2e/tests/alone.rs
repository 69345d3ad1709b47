//! Tests that the README's first command works regardless of any earlier `prismd dev`, and that an explicitly selected server is
//! never silently replaced.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;

use prism_e2e::{LIMIT, Output, Place, Server, until};
use rustix::process::Signal;

/// Runs the hello job as a person does who has only the context that `prismd dev` left.
fn hello(place: &Place) -> Output {
    place.ctl(&["run", &Place::repo("examples/hello-job/job.yaml")])
}

/// It ran here, and one line says why.
#[track_caller]
fn ran_alone(place: &Place, why: &str) {
    let out = hello(place).expect(0);
    assert!(out.stdout.contains("hello from task 7 of 8"), "{out:?}");
    let said: Vec<&str> = out
        .stderr
        .lines()
        .filter(|l| l.contains("prismd dev"))
        .collect();
    assert_eq!(said.len(), 1, "{}", out.stderr);
    assert!(said[0].contains(why), "{}", said[0]);
    assert!(said[0].ends_with("running locally instead"), "{}", said[0]);
}

fn port(server: &Server) -> SocketAddr {
    let address = server.api().address.parse();
    address.expect("the kit knows where its server listens")
}

#[test]
fn a_dev_node_that_was_ended_or_killed_is_not_missed() {
    let mut server = Server::start();
    server.stop().expect(0);
    ran_alone(&server.place, "has stopped");
    server.restart();
    server.kill();
    ran_alone(&server.place, "has stopped");
}

#[test]
fn nor_is_one_whose_port_another_program_has() {
    let mut server = Server::start();
    let address = port(&server);
    server.stop().expect(0);
    let listener = TcpListener::bind(address).expect("its port is free again");
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            // Whoever does not read or write to the end is none of this test's concern.
            let _ = stream.read(&mut [0; 8192]);
            let page = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\nconnection: close\r\n\r\nhello";
            let _ = stream.write_all(page.as_bytes());
        }
    });
    ran_alone(&server.place, "another program is using its port");
}

#[test]
fn nor_is_one_whose_port_another_node_has() {
    let mut server = Server::start();
    let address = port(&server);
    server.stop().expect(0);
    let _other = Server::start_with(&[&format!("--api={address}")]);
    ran_alone(&server.place, "another server is using its address");
}

#[test]
fn a_server_that_somebody_chose_is_missed() {
    let place = Place::new();
    let gone = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = gone.local_addr().expect("it has an address");
    drop(gone);
    let api = format!("http://{address}");
    place
        .ctl(&["context", "add", "lab", "--api", &api])
        .expect(0);
    let out = hello(&place).expect(4);
    assert!(out.stderr.contains("--local"), "{}", out.stderr);
    assert!(out.stdout.is_empty(), "{}", out.stdout);
    let file = Place::repo("examples/hello-job/job.yaml");
    place.ctl(&["run", "--local", &file]).expect(0);
}

/// Nobody can join that node with a larger machine.
#[test]
fn what_is_too_large_for_this_machine_is_refused_and_all_else_runs() {
    let place = Place::new();
    let job = |resources: &str| {
        let text = format!("job: one\ncommand: [\"true\"]\nresources: {resources}\n");
        place.ctl(&["run", &place.write("one.yaml", text)])
    };
    let refused = job("{cpu: 4000}").expect(2).stderr;
    assert!(refused.contains("each task requests 4000 cpu"), "{refused}");
    job("{disk: 50Mi}").expect(0);
}

#[test]
fn a_run_that_nohup_started_outlives_its_terminal() {
    let place = Place::new();
    let job = "job: night\ncommand: [sh, -c, \"sleep 2; echo done\"]\nresources: {cpu: 100m, memory: 32Mi}\n";
    let job = place.write("job.yaml", job);
    let prismctl = place.command("prismctl");
    let mut command = place.command("/usr/bin/nohup");
    command.arg(prismctl.get_program()).args(["run", &job]);
    let running = place.launch(command);
    until("the job", || {
        running.stderr().contains("job night").then_some(())
    });
    running.signal(Signal::HUP);
    let ended = running.wait(LIMIT).expect(0);
    assert!(ended.stdout.contains("done"), "{ended:?}");
}

#[test]
fn tasks_see_folders_of_the_machine_and_write_where_they_may() {
    let place = Place::new();
    let at = |name: &str| place.work().join(name);
    for folder in ["disk/scans", "project/out"] {
        std::fs::create_dir_all(at(folder)).expect("a folder is made");
    }
    // More than can be sent along.
    std::fs::write(at("disk/scans/one.bin"), vec![7; 20_000_000]).expect("a file is written");
    std::os::unix::fs::symlink(at("disk/scans"), at("project/data")).expect("a link is made");
    let job = "job: read\ncommand: 'wc -c <data/one.bin; ls /table; cat data/one.bin | wc -c >out/bytes; ! touch data/two'\n\
        volumes: ['data:data:ro', out, {path: ../disk, at: /table, read_only: true}]\n";
    std::fs::write(at("project/read.yaml"), job).expect("a file is written");
    // With the rights for new files that the person has set, too.
    let prismctl = place.command("prismctl");
    let mut shell = std::process::Command::new("sh");
    let envs = prismctl.get_envs();
    shell.envs(envs.filter_map(|(name, value)| Some((name, value?))));
    shell.args(["-c", "umask 027 && exec \"$0\" run project/read.yaml"]);
    shell.arg(prismctl.get_program()).current_dir(place.work());
    let out = shell.output().expect("there is a shell");
    assert!(out.status.success(), "{out:?}");
    let logs = place.ctl(&["job", "logs", "read"]).expect(0).stdout;
    assert_eq!(logs, "20000000\nscans\n");
    let written = std::fs::read_to_string(at("project/out/bytes")).expect("it was written");
    assert_eq!(written.trim(), "20000000");
    let mode = std::fs::metadata(at("project/out/bytes")).expect("it is there");
    assert_eq!(mode.permissions().mode() & 0o777, 0o640);
    assert!(!at("disk/scans/two").exists());
}

#[test]
fn a_file_that_is_named_in_full_is_not_advised_to_be_sent() {
    let place = Place::new();
    place.write("in.csv", "1\n");
    let said = |name: &str| place.ctl(&["run", "--", "cat", name]).stderr;
    assert!(said("in.csv").contains("--file in.csv"));
    let full = said(&place.work().join("in.csv").to_string_lossy());
    assert!(
        full.contains("--volume") && !full.contains("--file"),
        "{full}"
    );
}

#[test]
fn a_server_shows_tasks_its_folders_only_where_it_was_told_to() {
    let server = Server::start();
    let shown = server.place.work().join("shown");
    std::fs::write(&shown, "it\n").expect("a file is written");
    let job = format!(
        "job: look\ncommand: cat shown\nvolumes: ['{}']\n",
        shown.display()
    );
    let file = server.place.write("look.yaml", job);
    server
        .place
        .ctl(&["job", "submit", "--queue", &file])
        .expect(0);
    let why = server.place.ctl(&["explain", "look"]).expect(0).stdout;
    assert!(why.contains("--allow-plain"), "{why}");
}

#[test]
fn a_run_works_where_a_preloaded_library_starts_a_thread() {
    let place = Place::new();
    let source = "#include <pthread.h>\n#include <unistd.h>\n\
        static void *idle(void *none) { for (;;) pause(); return none; }\n\
        __attribute__((constructor)) static void begin(void) { pthread_t t; pthread_create(&t, 0, idle, 0); }\n";
    let source = place.write("threaded.c", source);
    let library = place.work().join("threaded.so");
    let mut cc = std::process::Command::new("cc");
    cc.args(["-shared", "-fPIC", "-pthread", &source, "-o"])
        .arg(&library);
    assert!(cc.current_dir(place.work()).status().unwrap().success());
    let mut run = place.command("prismctl");
    run.args(["run", "--", "echo", "ran"])
        .env("LD_PRELOAD", &library);
    assert_eq!(place.launch(run).wait(LIMIT).expect(0).stdout, "ran\n");
}
