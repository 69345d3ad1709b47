//! Tests `build` and `deploy`. Each script has its own network namespace.

mod starters;

use prism_driver_kit::docker::DockerEngine;
use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};
use crate::services::{HELPERS, SHUTDOWN};
use crate::workloads::script;

every_test!(group(stacks), needs(namespaces, tun), also_with_remote_cli);

const SUBORDINATE_IDS: &str =
    "echo nobody:200000:65536 > ids; mount --bind ids /etc/subuid; mount --bind ids /etc/subgid\n";

fn run(account: &str, name: &str) {
    run_after("", account, name);
}

/// Runs `setup` as root first.
fn run_after(setup: &str, account: &str, name: &str) {
    // The ordinary account may be unable to read the checkout.
    let directory = TestEnv::repo("test/e2e/tests/builds");
    let prepare = format!("cp -r '{directory}'/* .\n{setup}");
    let lines = format!("{HELPERS}. ./helpers.sh\n. ./{name}.sh{SHUTDOWN}");
    on_machine_as(account, &prepare, &script(&lines));
}

fn compare_with_peers(account: &str) {
    let engine = DockerEngine::with_buildx();
    let setup = format!("DOCKER_HOST='{}' bash build-with-peers.sh", engine.host());
    run_after(&setup, account, "peers");
}

#[test]
fn only_steps_with_changed_inputs_run_again() {
    run(AS_ROOT, "cache");
}

#[test]
fn add_downloads_under_the_builds_network_rules() {
    run(AS_ROOT, "downloads");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_account_downloads() {
    run(AS_USER, "downloads");
}

#[test]
fn a_cache_mount_starts_with_the_files_of_a_stage() {
    run(AS_ROOT, "seeded-cache");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_account_seeds_a_cache_mount() {
    run(AS_USER, "seeded-cache");
}

#[test]
#[needs(root)]
fn layers_keep_high_owners_and_an_unknown_user_is_root() {
    run(AS_ROOT, "owners");
}

#[test]
#[long]
#[needs(root)]
fn builds_and_idle_work_do_not_wait_for_each_other() {
    run(AS_ROOT, "memory");
}

#[test]
fn secrets_and_mounts_leave_no_trace() {
    run(AS_ROOT, "secrets");
}

#[test]
fn an_ordinary_account_builds_with_secrets_and_mounts() {
    run(AS_USER, "secrets");
}

#[test]
fn a_redeploy_keeps_its_url_and_a_failed_one_keeps_serving() {
    run(AS_ROOT, "redeploy");
}

#[test]
fn settings_change_without_a_build_and_outlast_a_rollback() {
    run(AS_ROOT, "settings");
}

#[test]
fn the_databases_of_release_commands_and_workers_get_volumes() {
    run(AS_ROOT, "process-data");
}

#[test]
#[needs(root, postgres, redis)]
fn added_servers_keep_their_data_and_passwords() {
    run(AS_ROOT, "addons");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_account_changes_settings() {
    run(AS_USER, "settings");
}

#[test]
fn a_static_site_has_validators_compression_and_ranges() {
    run(AS_ROOT, "site");
}

#[test]
fn a_first_deploy_warns_if_its_https_url_refuses_visitors() {
    run(AS_ROOT, "refused-visitors");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_account_reuses_cached_steps() {
    run(AS_USER, "cache");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_account_redeploys() {
    run(AS_USER, "redeploy");
}

#[test]
#[long]
#[needs(root)]
fn bad_input_is_refused_with_its_line() {
    run(AS_ROOT, "bad-input");
}

#[test]
#[long]
#[needs(root)]
fn specs_build_their_own_images() {
    run(AS_ROOT, "specs");
}

#[test]
#[long]
#[needs(root, api_clients, build_fixtures, curl, npm, python_venv)]
fn four_apps_answer_on_two_nodes() {
    run(AS_ROOT, "apps");
}

#[test]
#[long]
#[needs(root, api_clients, build_fixtures, curl, npm, python_venv)]
fn an_ordinary_account_deploys_four_apps() {
    run(AS_USER, "apps");
}

#[test]
#[long]
#[needs(root)]
fn a_service_survives_the_loss_of_the_node_that_built_it() {
    run(AS_ROOT, "node-loss");
}

#[test]
#[long]
#[needs(root)]
fn a_failover_keeps_images_and_fails_the_running_build() {
    run(AS_ROOT, "failover");
}

#[test]
#[long]
#[needs(root)]
fn runaway_builds_leave_the_service_answering() {
    run(AS_ROOT, "runaway");
}

#[test]
#[long]
#[needs(root)]
fn an_older_build_never_replaces_a_newer_one() {
    run(AS_ROOT, "overtaken");
}

#[test]
#[long]
#[needs(build_fixtures, buildah, docker26, jq)]
fn images_match_those_of_docker_and_buildah() {
    compare_with_peers(AS_ROOT);
}

#[test]
#[long]
#[needs(build_fixtures, buildah, docker26, jq, uidmap)]
fn an_ordinary_accounts_images_match_those_of_docker_and_buildah() {
    compare_with_peers(&[SUBORDINATE_IDS, AS_USER].concat());
}
