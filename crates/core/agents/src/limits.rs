//! The limits on agents and their data.

use prism_types::Millis;
pub use prism_types::agent::{DEPTH_MAX, NAME_BYTES_MAX, PAYLOAD_MAX};

/// Agents in a cluster.
pub const AGENTS_MAX: usize = 10_000_000;
/// Agent types in a namespace.
pub const TYPES_MAX: usize = 1_000;
/// Versions that a type retains for rollbacks.
pub const VERSIONS_KEPT: usize = 10;
/// Direct children of an agent, including finished ones.
pub const CHILDREN_MAX: u32 = 1_000;
/// Steps in a journal.
pub const STEPS_MAX: u32 = 10_000;
/// Steps that a resume adds to a full journal, so that the program can reach a stash.
pub const EXTRA_STEPS: u32 = 1_000;
/// Resumes that extend a full journal.
pub const JOURNAL_EXTENSIONS_MAX: u8 = 10;
/// Added steps that an operator can skip between two upgrades.
pub const SKIPPED_STEPS_MAX: usize = 20;
/// How long finished turns are kept.
pub const TURN_RETENTION: Millis = Millis(30 * Millis::DAY.0);
/// Finished turns that are kept for each agent.
pub const TURNS_KEPT: u64 = 10_000;
/// Errors of messages that ended without a turn, such as cancelled ones, that are kept for each agent.
pub const TURNLESS_MESSAGES_KEPT: usize = 1_000;
/// Bytes in the note of a task.
pub const TASK_NOTE_BYTES_MAX: usize = 512;
/// Steps that a finished turn shows.
pub const TURN_STEPS_KEPT: usize = 50;
/// Unfinished pieces of outside work of an agent.
pub const OUTSIDE_WORK_MAX: usize = 4_000;
/// Pieces of outside work that an agent keeps from its finished turns.
pub const PAST_TURNS_WORK_KEPT: usize = 100;
/// Finished turns from which a busy agent's are archived without a delay.
pub const TURNS_IN_MEMORY: u32 = 32;
/// Fork points that are kept for each agent.
pub const FORK_POINTS_KEPT: usize = 100;
/// Bytes of replaced files and values that the fork points of one agent keep.
pub const FORK_POINT_BYTES_MAX: u64 = 2 << 30;
/// The size of the directories in unmeasured fork points at which their turns are archived without a delay.
pub const UNMEASURED_BYTES_MAX: u64 = 1 << 30;
/// Estimated bytes of the steps and stashes outside turns, which each fork point repeats.
pub const FORK_JOURNAL_BYTES_MAX: u64 = 128 << 10;
/// Replaced programs that an agent keeps for its fork points.
pub const FORK_PROGRAMS_KEPT: usize = 5;
/// Top-level forks of an agent and of its forks.
pub const FORKS_MAX: usize = 1_000;
/// Forks that a program creates in one turn.
pub const TURN_FORKS_MAX: u32 = 100;
/// The longest delay that a failed attempt can ask for.
pub const RETRY_AFTER_MAX: Millis = Millis::DAY;
/// Unfinished steps in a journal.
pub const OPEN_STEPS_MAX: u32 = 2_000;
/// Fibers with a stash. The root fiber can always stash.
pub const FIBERS_MAX: u32 = 1_000;
/// Messages in a mailbox.
pub const MAILBOX_MAX: u32 = 1_000;
/// Subscribers of a topic, and steps that watch one key.
pub const SUBSCRIBERS_MAX: usize = 1_000;
/// Topics that one agent subscribes to.
pub const SUBSCRIPTIONS_MAX: usize = 100;
/// Repeating timers of an agent.
pub const TIMERS_MAX: usize = 100;
/// The shortest interval of a repeating timer.
pub const TIMER_INTERVAL_MIN: Millis = Millis(100);
/// Shared keys in a namespace.
pub const KEYS_MAX: usize = 100_000;
/// Estimated bytes of a namespace's records in memory. Cold agents do not count.
pub const NAMESPACE_BYTES_MAX: u64 = 512 << 20;
/// Estimated bytes of an agent's records above which the agent stays in memory.
pub const COLD_AGENT_BYTES_MAX: u64 = 64 << 10;
/// Estimated bytes of warmed agents after which a command leaves further work to the next tick.
pub const BATCH_WARMED_BYTES: u64 = 4 << 20;
/// Bytes that a command which warms records may commit. With the rest of a round, they stay below the
/// store's limit.
pub const WARMING_BYTES_MAX: u64 = 96 << 20;
/// Agents of a namespace that wait for a process, at which its broadcasts and cold timers wait too.
pub const BACKLOG_MAX: usize = 10_000;
/// Estimated bytes of a namespace's records in memory from which [`BACKLOG_MIN`] applies instead.
pub const BACKLOG_BYTES: u64 = NAMESPACE_BYTES_MAX / 2;
/// A shorter backlog holds nothing, because the memory of the other agents may never be freed.
pub const BACKLOG_MIN: usize = 500;
/// Key writes plus messages in one `finish` call.
pub const FINISH_WRITES_MAX: usize = 32;
/// Bytes in a prompt, comment or error message. Error messages are truncated.
pub const TEXT_BYTES_MAX: usize = 4_096;
/// Bytes in a sub-agent's command.
pub const COMMAND_BYTES_MAX: usize = 64 << 10;
/// Bytes of JSON that a record holds inline.
pub const INLINE_MAX: usize = 1_024;
/// Bytes of a step's result that its record holds inline at first. Needs data format 5.
pub const INLINE_RESULT_MAX: usize = 16 << 10;
/// The age at which an inline result above [`INLINE_MAX`] moves into a blob.
pub const INLINE_RESULT_AGE: Millis = Millis(30_000);
/// Bytes of such results in a cluster above which the oldest move at once.
pub const INLINE_RESULTS_KEPT: u64 = 16 << 20;
/// Bytes of such results in a cluster at which new ones go directly into blobs.
pub const INLINE_RESULTS_MAX: u64 = 32 << 20;
/// Consecutive starts without progress that park an agent.
pub const FAILED_STARTS_MAX: u8 = 5;
/// The time that a program has to report a step's timeout before Prism ends its run.
pub const TIMEOUT_GRACE: Millis = Millis(2_000);
/// The longest delay before a restart or, by default, a step's next attempt.
pub const BACKOFF_MAX: Millis = Millis(30_000);
/// Time without a process before a journal is archived.
pub const ARCHIVE_AFTER: Millis = Millis(30_000);
/// Records in one archive blob, which bounds the commit that restores it.
pub const ARCHIVE_RECORDS_MAX: usize = 500;
/// How long the reply to an outside call is kept.
pub const CALL_RETENTION: Millis = Millis(3_600_000);
/// How long the reply to an outside call of a read-only method is kept. Clients poll such methods.
pub const QUERY_RETENTION: Millis = Millis(60_000);
/// Read-only methods of an agent.
pub const QUERY_METHODS_MAX: usize = 100;
/// How long the outcome of an approval is kept for late answers.
pub const APPROVAL_RETENTION: Millis = Millis(7 * Millis::DAY.0);
/// Changes after which a command leaves further work to the next tick.
pub const BATCH_CHANGES: usize = 500;
