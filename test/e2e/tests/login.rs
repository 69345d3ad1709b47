//! Tests `login`, `logout`, `whoami`, `oidc` and `user`.

use prism_e2e::Server;

fn run(scenario: &str) {
    let helpers = include_str!("login.py");
    Server::start().bash(&format!("python3 - <<'END'\n{helpers}\n{scenario}()\nEND"));
}

#[test]
fn a_token_approves_a_login_that_logout_revokes() {
    run("token_login");
}

#[test]
fn revoking_a_user_ends_their_login_and_lists_their_schedules() {
    run("user_login");
}

#[test]
fn a_providers_private_ca_is_trusted_only_when_given() {
    run("private_ca");
}
