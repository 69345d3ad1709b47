//! Tests the Python SDK, its adapters and `examples/agents`, in a network namespace without a route out.

use prism_e2e::TestEnv;
use prism_test_kit::{long, needs};

use crate::attachments::{AS_ROOT, on_machine_as};

/// Runs a function of `python/cases.sh`.
fn run(case: &str) {
    let (tests, examples) = (
        TestEnv::repo("test/e2e/tests"),
        TestEnv::repo("examples/agents"),
    );
    let prepare = format!(
        "cp '{tests}'/{{operations/machines.sh,agents/shell/helpers.sh,agents/python/*.*}} '{examples}'/*.* ."
    );
    let lines = format!(". ./machines.sh; . ./helpers.sh; . ./cases.sh; {case}; shut_down");
    on_machine_as(AS_ROOT, &prepare, &lines);
}

#[test]
#[needs(tun)]
fn the_research_example_finishes_after_a_kill() {
    run("research");
}

#[test]
#[needs(tun)]
fn the_approval_example_waits_without_a_process() {
    run("approval");
}

#[test]
#[needs(tun)]
fn the_orchestrator_example_collects_three_results() {
    run("orchestrator");
}

#[test]
fn a_step_that_may_be_retried_costs_one_commit() {
    run("tickets");
}

#[test]
fn every_action_replays_the_same_value() {
    run("replay");
}

#[test]
fn timeouts_and_cancellations_survive_idle_stops() {
    run("races");
}

#[test]
fn an_actor_keeps_its_state_between_processes() {
    run("actor");
}

#[test]
fn another_module_named_prism_is_overridden_or_reported() {
    run("shadowed");
}

#[test]
fn turns_survive_failures_and_deploys() {
    run("turns");
}

#[test]
fn a_cancelled_turn_stops_its_step_and_the_actor_continues() {
    run("cancelled_turns");
}

#[test]
fn a_backend_sends_calls_and_follows() {
    run("backend");
}

#[test]
fn a_read_only_call_answers_while_a_turn_waits() {
    run("queries");
}

#[test]
fn calls_are_resent_through_a_daemon_restart() {
    run("daemon_restart");
}

#[test]
fn a_cancelled_agent_runs_its_cleanup() {
    run("cancellation");
}

#[test]
fn failed_steps_run_again_after_a_resume() {
    run("resume");
}

#[test]
fn an_external_agent_recovers_with_a_token() {
    run("external");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn langgraph_conformance_suite_passes() {
    run("conformance");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn langgraph_repeats_no_model_call_after_kills() {
    run("langgraph");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn pydantic_ai_repeats_no_model_call_after_kills() {
    run("pydantic_ai");
}

#[test]
#[needs(frameworks)]
fn changed_tools_nodes_and_runs_never_replay_silently() {
    let sdk = TestEnv::repo("sdk/python");
    run(&format!(
        "PYTHONPATH='{sdk}:{sdk}/tests' $frameworks/bin/python -B adapter_upgrades.py"
    ));
}

#[test]
fn unions_keep_their_members_between_agents() {
    run("typed");
}

#[test]
#[long]
#[needs(root)]
fn a_pinned_prompt_changes_only_future_turns() {
    run("pinned");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn pydantic_ai_survives_stops_failures_and_prompt_edits() {
    run("assistant_chat");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn langgraph_survives_stops_failures_and_prompt_edits() {
    run("graph_chat");
}

#[test]
#[long]
#[needs(root, frameworks, tun)]
fn langgraph_resumes_after_a_cancellation_or_failure() {
    run("graph_resume");
}

#[test]
#[long]
#[needs(root)]
fn a_renamed_step_parks_and_a_patch_changes_only_future_turns() {
    run("upgrades");
}

#[test]
fn a_plain_step_in_an_event_loop_is_no_divergence() {
    run("blocking");
}
