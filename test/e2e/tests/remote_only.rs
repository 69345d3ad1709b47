//! Tests the behaviour that only the remote-only `prismctl` has. Run with `cargo xtask test remote-cli`.

use prism_e2e::{Server, TestEnv};
use prism_test_kit::every_test;

every_test!(group(remote_cli), also_with_remote_cli);

fn script(lines: &str) -> String {
    let check = "[[ $(prismctl doctor) = *remote-only* ]] || skip 'needs the remote-only prismctl'";
    format!("{check}\n{lines}")
}

#[test]
fn local_commands_are_refused() {
    TestEnv::new().bash(&script(
        "fails remote-only prismctl run --local -- true
fails remote-only prismctl secret ls --local
fails remote-only prismctl server recover --data-dir .",
    ));
}

#[test]
fn commands_without_a_server_ask_for_a_context() {
    TestEnv::new().bash(&script(
        "for command in 'run -- true' 'job ls' 'job get a' 'image ls' 'secret ls' doctor; do
    fails 'prismctl context add' prismctl $command
done",
    ));
}

#[test]
fn run_uploads_files_and_prints_the_output() {
    Server::start().bash(&script(
        "echo hello > input; same $(prismctl run --file input -- cat input) hello",
    ));
}

#[test]
fn doctor_passes_with_a_server() {
    Server::start().bash(&script(
        r#"same "$(prismctl doctor -o json | field '[contexts[0].works, sandboxes]')" '[true,false]'"#,
    ));
}

#[test]
fn run_does_not_fall_back_from_a_stopped_dev_server() {
    let mut server = Server::start();
    server.kill();
    server.bash(&script("ends 4 prismctl run -- true"));
}
