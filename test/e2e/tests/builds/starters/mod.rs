//! Deploys the projects that frameworks' own tools generate, each behind an HTTPS route, and uses them.

use prism_test_kit::{every_test, needs};

use super::{AS_ROOT, run_after};

every_test!(group(starters), long, needs(root, curl, starter_fixtures));

/// Runs a function of `starters.sh`, on a host whose `/usr/local` has current language runtimes.
fn check(function: &str) {
    let setup = format!(
        "mount --bind /opt/prism-test/starter-tools /usr/local
echo '. starters/starters.sh; {function}' > starter.sh"
    );
    run_after(&setup, AS_ROOT, "starter");
}

#[test]
fn a_django_user_logs_in_to_a_styled_admin() {
    check("django");
}

#[test]
#[needs(postgres_image)]
fn django_with_postgres_and_a_worker_fails_no_request_on_its_second_day() {
    check(". starters/shop.sh");
}

#[test]
fn fastapi_under_uv_redirects_to_https_and_ignores_forged_addresses() {
    check("fastapi_with_uv");
}

#[test]
fn flask_under_poetry_builds_https_links() {
    check("flask_with_poetry");
}

#[test]
fn pnpm_builds_and_starts_its_project() {
    check("node_with pnpm");
}

#[test]
fn yarn_builds_and_starts_its_project() {
    check("node_with yarn");
}

#[test]
fn vite_gets_a_build_variable_and_its_script_is_loaded_once() {
    check("vite");
}

#[test]
fn next_gets_a_build_variable_and_redirects() {
    check("next");
}

#[test]
fn sveltekit_gets_a_build_variable_and_accepts_a_form() {
    check("sveltekit");
}

#[test]
fn a_go_module_serves_its_files() {
    check("go_module");
}
