//! Tests durable agents against real nodes. Each test has its own network namespace.
//!
//! The scripts in `agents/shell` are read at run time, so editing one needs no rebuild.

mod a2a_calls;
mod coding;
mod forks;
mod python;
mod replay;
mod sdks;

use prism_e2e::{TestEnv, is_long};
use prism_test_kit::{every_test, long, needs};

use crate::attachments::{AS_ROOT, AS_USER, on_machine_as};

every_test!(group(agents), needs(namespaces));

/// Runs a script of `agents/shell`, given with its arguments.
pub(crate) fn run(account: &str, script: &str) {
    // The ordinary account may be unable to read the checkout.
    let tests = TestEnv::repo("test/e2e/tests");
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/*.*,agents/replay/slot_files.py}} ."
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./{script}; shut_down");
    on_machine_as(account, &prepare, &lines);
}

#[test]
fn a_kill_restores_files_and_database_to_the_last_step() {
    run(AS_ROOT, "kill.sh");
}

#[test]
fn an_ordinary_accounts_directory_is_restored_after_a_kill() {
    run(AS_USER, "kill.sh");
}

#[test]
fn the_directory_is_restored_on_another_node_after_node_loss() {
    run(AS_ROOT, "node-loss.sh");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_accounts_directory_survives_node_loss() {
    run(AS_USER, "node-loss.sh");
}

#[test]
fn a_commands_edits_in_its_default_directory_survive_idle_stops() {
    run(AS_ROOT, "workdir.sh");
}

#[test]
#[long]
#[needs(root)]
fn an_ordinary_accounts_working_directory_survives_idle_stops() {
    run(AS_USER, "workdir.sh");
}

#[test]
fn writes_to_watched_files_survive_a_crash() {
    run(AS_ROOT, "watched-files.sh");
}

#[test]
fn an_ordinary_accounts_writes_to_watched_files_survive_a_crash() {
    run(AS_USER, "watched-files.sh");
}

#[test]
fn exceeding_the_disk_quota_parks_between_steps() {
    run(AS_ROOT, "quota.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_backup_restores_the_journal_and_directory() {
    run(AS_ROOT, "backup.sh");
}

#[test]
#[long]
#[needs(root, busybox, curl)]
fn a_repository_recovers_a_whole_cluster() {
    run(AS_ROOT, "repository.sh");
}

#[test]
fn a_restored_tree_has_its_programs_and_waits_for_decisions() {
    run(AS_ROOT, "restored.sh");
}

#[test]
#[long]
#[needs(root, etcd)]
fn servers_on_etcd_save_alone_and_repair_each_other() {
    run(AS_ROOT, "only-copy.sh returns");
}

#[test]
#[long]
#[needs(root, etcd)]
fn servers_with_the_only_copy_are_removed_only_with_consent() {
    run(AS_ROOT, "only-copy.sh lost");
}

#[test]
#[long]
#[needs(root, etcd)]
fn servers_on_etcd_are_replaced_without_loss() {
    run(AS_ROOT, "replace-disks.sh etcd");
}

#[test]
#[long]
#[needs(root)]
fn servers_on_raft_are_replaced_without_loss() {
    run(AS_ROOT, "replace-disks.sh raft");
}

#[test]
fn a_shell_program_cancels_times_out_and_backs_off() {
    run(AS_ROOT, "cancel-steps.sh");
}

#[test]
fn cold_jobs_and_agents_work_across_a_restart() {
    run(AS_ROOT, "cold-records.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_failing_version_of_a_type_halts_and_is_rolled_back() {
    run(AS_ROOT, "types.sh");
}

#[test]
#[long]
#[needs(root)]
fn lost_data_parks_the_agent() {
    run(AS_ROOT, "data-loss.sh");
}

#[test]
fn open_steps_survive_a_daemon_crash() {
    run(AS_ROOT, "daemon-kill.sh");
}

#[test]
#[long]
#[needs(root, iproute2)]
fn a_partitioned_process_is_killed_and_its_result_is_dropped() {
    run(AS_ROOT, "partition.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_drain_moves_an_agent_between_steps() {
    run(AS_ROOT, "drain.sh");
}

#[test]
fn an_interrupted_step_parks_until_an_operator_decides() {
    run(AS_ROOT, "park.sh");
}

#[test]
fn a_message_an_approval_and_a_timer_wake_an_agent() {
    run(AS_ROOT, "wake.sh");
}

#[test]
fn a_frozen_process_wakes_until_other_work_needs_its_quota() {
    run(AS_ROOT, "warm.sh");
}

#[test]
#[long]
#[needs(root)]
fn agents_wake_from_archived_journals() {
    run(AS_ROOT, "archive.sh");
}

#[test]
fn commands_jobs_and_sweeps_run_once() {
    run(AS_ROOT, "actions.sh");
}

#[test]
fn a_budget_pauses_sub_agents_and_their_jobs() {
    run(AS_ROOT, "budget.sh");
}

#[test]
fn a_cancel_stops_the_tree_and_allows_cleanup() {
    run(AS_ROOT, "cancel.sh");
}

#[test]
fn files_stay_pinned_until_an_upgrade() {
    run(AS_ROOT, "upgrade.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_replay_that_exits_early_parks() {
    run(AS_ROOT, "early-exit.sh");
}

#[test]
fn an_edited_prompt_parks_the_agent_before_it_repeats_an_effect() {
    run(AS_ROOT, "divergence.sh");
}

#[test]
fn the_node_answers_a_replay_and_the_leader_judges_it() {
    run(AS_ROOT, "prefetch.sh");
}

#[test]
#[long]
#[needs(root, busybox, curl)]
fn a_shell_agent_keeps_its_container_image() {
    run(AS_ROOT, "image.sh");
}

#[test]
#[long]
#[needs(root, busybox, curl, uidmap)]
fn an_ordinary_accounts_agent_runs_as_the_images_user() {
    let subordinate_ids = "echo nobody:200000:65536 > ids; mount --bind ids /etc/subuid; mount --bind ids /etc/subgid";
    run(&format!("{subordinate_ids}\n{AS_USER}"), "image.sh");
}

#[test]
fn a_command_can_run_without_the_socket() {
    run(AS_ROOT, "no-socket.sh");
}

#[test]
fn an_ordinary_accounts_command_can_run_without_the_socket() {
    run(AS_USER, "no-socket.sh");
}

#[test]
fn the_socket_is_hidden_on_a_kernel_without_landlock() {
    run(AS_ROOT, "no-landlock.sh");
}

#[test]
fn a_client_token_works_with_the_cli() {
    run(AS_ROOT, "client-token.sh");
}

#[test]
fn secrets_are_masked_wherever_they_are_recorded() {
    run(AS_ROOT, "secrets.sh");
}

#[test]
fn an_agent_reads_its_own_secrets_back_after_a_rotation() {
    run(AS_ROOT, "own-secrets.sh");
}

#[test]
#[long]
#[needs(root)]
fn large_results_are_replayed_and_oversized_ones_fail() {
    run(AS_ROOT, "large-results.sh");
}

#[test]
fn a_stream_is_followed_across_attempts() {
    run(AS_ROOT, "streams.sh");
}

#[test]
fn a_feed_neither_loses_nor_repeats_text_silently() {
    run(AS_ROOT, "feed.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_feed_resumes_on_a_new_leader_and_from_an_archived_journal() {
    run(AS_ROOT, "feed-failover.sh");
}

#[test]
#[long]
#[needs(root, browser_tools, chromium, tun)]
fn the_chat_example_survives_a_killed_worker_and_a_changed_prompt() {
    run(AS_ROOT, &format!("chat.sh {}", TestEnv::repo(".")));
}

#[test]
fn an_incomplete_stream_never_ends_like_a_complete_one() {
    run(AS_ROOT, "broken-streams.sh");
}

#[test]
fn a_blocked_save_is_reported_until_it_succeeds() {
    run(AS_ROOT, "blocked-save.sh");
}

#[test]
fn removal_leaves_no_process_or_file_on_the_node() {
    run(AS_ROOT, "remove.sh");
}

#[test]
#[long]
#[needs(root)]
fn only_a_removed_agents_stored_data_is_collected() {
    run(AS_ROOT, "collection.sh");
}

#[test]
#[long]
#[needs(root)]
fn a_cold_agents_stored_data_survives_collection_and_is_repaired() {
    run(AS_ROOT, "cold-collection.sh");
}

/// `PRISM_AGENT_CHAOS` overrides the size: agents, agents at a time, steps and kills.
#[test]
#[needs(tun)]
fn chaos_repeats_no_recorded_effect() {
    let default = if is_long() {
        "1000 50 20 20"
    } else {
        "8 4 20 3"
    };
    let size = std::env::var("PRISM_AGENT_CHAOS").unwrap_or_else(|_| default.to_owned());
    run(AS_ROOT, &format!("chaos.sh {size}"));
}
