//! Tests `login`, `logout`, `whoami`, `oidc` and `user`.

use prism_e2e::Server;
use prism_test_kit::{every_test, needs};

every_test!(also_with_remote_cli);

fn run(scenario: &str) {
    let helpers = include_str!("login.py");
    Server::start().bash(&format!("python3 - <<'END'\n{helpers}\n{scenario}()\nEND"));
}

#[test]
fn a_token_approves_a_login_that_logout_revokes() {
    run("token_login");
}

#[test]
fn a_login_saves_no_password_from_its_url() {
    run("password_in_url");
}

#[test]
#[needs(openssl)]
fn revoking_a_user_ends_their_login_and_lists_their_schedules() {
    run("user_login");
}

#[test]
#[needs(openssl)]
fn a_providers_private_ca_is_trusted_only_when_given() {
    run("private_ca");
}
