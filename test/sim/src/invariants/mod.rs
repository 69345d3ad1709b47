//! The invariants that the simulation checks, one per module. Each tracks events independently of
//! Prism's state and describes any violation.

pub mod a_comparison_adds_up;
pub mod a_daemon_restart_restarts_no_instance;
pub mod a_deposed_leader_writes_nothing;
pub mod a_key_is_answered_once;
pub mod a_lease_is_its_sessions_own;
pub mod a_retry_waits_no_longer_than_it_may;
pub mod a_stopped_instance_keeps_its_disk;
pub mod a_task_has_one_result;
pub mod a_term_has_one_leader;
pub mod a_volume_has_one_revision;
pub mod addresses_are_unique;
pub mod agents_finish;
pub mod an_agent_has_one_process;
pub mod an_attempt_has_one_outcome;
pub mod cold_records_are_unchanged;
pub mod committed_entries_never_change;
pub mod directories_match_journals;
pub mod drains_empty_their_nodes;
pub mod effects_happen_once;
pub mod everything_converges;
pub mod instances_converge;
pub mod messages_arrive_once_in_order;
pub mod no_node_is_overcommitted;
pub mod nothing_runs_unwanted;
pub mod parked_steps_need_an_operator;
pub mod reads_and_watches_never_go_back;
pub mod replicas_agree;
pub mod restarts_respect_backoff;
pub mod rollouts_respect_max_unavailable;
pub mod sandbox_lifetimes_hold;
pub mod schedules_run_once;
pub mod single_runs_never_overlap;
pub mod the_state_is_what_the_store_holds;
pub mod what_is_recorded_never_runs_again;
pub mod what_was_acknowledged_is_durable;

/// The result of an invariant check. The error describes the violation.
pub type CheckResult = Result<(), String>;

/// The ground truth that the invariants record during a run.
#[derive(Debug, Default)]
pub struct GroundTruth {
    /// The leader of each term.
    pub leaders: a_term_has_one_leader::Leaders,
    /// The committed log entries.
    pub entries: committed_entries_never_change::Entries,
    /// Digests of the replicas' state at each index.
    pub replicas: replicas_agree::Replicas,
    /// The fencing tokens that were granted to leaders.
    pub fences: a_deposed_leader_writes_nothing::Fences,
    /// The submissions and cancellations acknowledged to clients.
    pub acknowledged: what_was_acknowledged_is_durable::Acknowledged,
    /// The response for each idempotency key.
    pub keys: a_key_is_answered_once::Keys,
    /// The attempts that actually ran.
    pub runs: a_task_has_one_result::Runs,
    /// The results acknowledged to workers.
    pub recorded: what_is_recorded_never_runs_again::RecordedResults,
    /// The outcomes that workers reported.
    pub outcomes: an_attempt_has_one_outcome::Outcomes,
    /// Running tasks that the leader does not want.
    pub unwanted_runs: nothing_runs_unwanted::UnwantedRuns,
    /// Active runs of single-instance tasks.
    pub single_runs: single_runs_never_overlap::SingleRuns,
    /// The revisions that readers have observed.
    pub reads: reads_and_watches_never_go_back::Reads,
    /// The effects of agents' steps.
    pub effects: effects_happen_once::EffectLog,
    /// The retries of agent steps that an operator has approved.
    pub retry_permits: parked_steps_need_an_operator::RetryPermits,
    /// The writes that agents' directories must have.
    pub directories: directories_match_journals::RecordedWrites,
    /// The messages that agents have received.
    pub messages: messages_arrive_once_in_order::ReceivedMessages,
    /// Each agent's latest process.
    pub agent_runs: an_agent_has_one_process::LatestRuns,
}
