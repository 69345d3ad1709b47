//! The record of an agent, and what it requires of its process and jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_types::{AgentId, InstanceId, Millis, Name, NodeNo, TimeMs, TokenId, is_default};
use serde::{Deserialize, Serialize};

use crate::limits::{ARCHIVE_AFTER, BACKOFF_MAX};
use crate::{
    AgentCause, AgentName, AgentPhase, AgentReason, AgentState, BlobRef, Budget, Digest, Payload,
    ProgramEpochs, Record, ReplayStage, StepState, Text, Usage,
};

/// An agent, without its journal and mailbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRecord {
    /// Never reused.
    #[serde(rename = "id")]
    pub id: AgentId,
    /// The namespace.
    #[serde(rename = "ns")]
    pub namespace: Name,
    /// Unique in the namespace.
    #[serde(rename = "n")]
    pub name: AgentName,
    /// The agent that spawned this one.
    #[serde(rename = "pa", default, skip_serializing_if = "is_default")]
    pub parent: Option<AgentId>,
    /// The origin of an agent that was forked from another. Needs data format 5.
    #[serde(rename = "fo", default, skip_serializing_if = "is_default")]
    pub fork: Option<Box<crate::ForkOrigin>>,
    /// The type and version of a top-level agent that was created by key.
    #[serde(rename = "ty", default, skip_serializing_if = "is_default")]
    pub membership: Option<Box<crate::TypeMembership>>,
    /// The digest of the program, whose image and files are pinned to fixed versions.
    #[serde(rename = "pr")]
    pub program: Digest,
    /// The versions of the program.
    #[serde(rename = "ep", default, skip_serializing_if = "is_default")]
    pub epochs: ProgramEpochs,
    /// [`Digest::short`] of the request that created or last upgraded the agent.
    #[serde(rename = "rq")]
    pub request: u64,
    /// Whether the program runs outside Prism.
    #[serde(rename = "ex", default, skip_serializing_if = "is_default")]
    pub external: bool,
    /// On a top-level external agent, the general tokens that have run it or a descendant.
    #[serde(rename = "rn", default, skip_serializing_if = "is_default")]
    pub runners: Option<Arc<BTreeSet<TokenId>>>,
    /// Time for open steps before a stop, and for cleanup.
    #[serde(rename = "g")]
    pub grace: Millis,
    /// How a sub-agent enters the program.
    #[serde(rename = "en", default, skip_serializing_if = "is_default")]
    pub entry: Option<Arc<ChildEntry>>,
    /// The input.
    #[serde(rename = "in", default, skip_serializing_if = "is_default")]
    pub input: Option<Box<Payload>>,
    /// The method schemas, as a JSON object.
    #[serde(rename = "me", default, skip_serializing_if = "is_default")]
    pub methods: Option<Box<Payload>>,
    /// The names of the read-only methods.
    #[serde(rename = "qs", default, skip_serializing_if = "is_default")]
    pub queries: Option<Arc<BTreeSet<Text>>>,
    /// Limits on `usage`.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub budget: Option<Box<Budget>>,
    /// The usage of the agent, its descendants and their jobs.
    #[serde(rename = "u", default, skip_serializing_if = "is_default")]
    pub usage: Usage,
    /// See [`Self::state`].
    #[serde(rename = "p")]
    pub phase: AgentPhase,
    /// See [`Self::cause`].
    #[serde(rename = "ca", default, skip_serializing_if = "is_default")]
    pub phase_cause: Option<Arc<AgentCause>>,
    /// Why this agent itself is paused.
    #[serde(rename = "ps", default, skip_serializing_if = "is_default")]
    pub pause: Option<AgentReason>,
    /// Explains the spent limit on model calls, if that is why the agent is paused.
    #[serde(rename = "ml", default, skip_serializing_if = "is_default")]
    pub model_limit: Option<Text>,
    /// Whether an ancestor is paused or has failed.
    #[serde(rename = "pp", default, skip_serializing_if = "is_default")]
    pub parent_paused: bool,
    /// Whether the agent was cancelled after it failed, so that it cannot be resumed.
    #[serde(rename = "ab", default, skip_serializing_if = "is_default")]
    pub abandoned: bool,
    /// Whether the agent or an ancestor came from a backup, and the agent has not been released.
    #[serde(rename = "bk", default, skip_serializing_if = "is_default")]
    pub restored: bool,
    /// Whether the agent is deleted once it has stopped.
    #[serde(rename = "rm", default, skip_serializing_if = "is_default")]
    pub deleting: bool,
    /// Whether a change has yet to reach children, steps or waiters.
    #[serde(rename = "cs", default, skip_serializing_if = "is_default")]
    pub cascade: bool,
    /// The number of the latest run, from 1. It is a fencing token: calls from older runs are refused.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub fence: u64,
    /// The current run.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub run: Option<Box<AgentRun>>,
    /// The preferred node: that of the latest run, or the parent's.
    #[serde(rename = "no", default, skip_serializing_if = "is_default")]
    pub last_node: Option<NodeNo>,
    /// Consecutive crashes without progress.
    #[serde(rename = "fs", default, skip_serializing_if = "is_default")]
    pub failed_starts: u8,
    /// The earliest restart if active; the end of cleanup if cancelling.
    #[serde(rename = "du", default, skip_serializing_if = "is_default")]
    pub due: TimeMs,
    /// The manifest of the committed directory version.
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub directory: Option<BlobRef>,
    /// The directory's size, and warnings about unsaved files and inserted steps.
    #[serde(rename = "fi", default, skip_serializing_if = "is_default")]
    pub files: Option<Box<crate::AgentFiles>>,
    /// The [`crate::JournalArchive`] blobs that hold the rest of the journal.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub archives: Box<[BlobRef]>,
    /// The turn's message and the unread tasks among the steps in those archives. Needs data format 5.
    #[serde(rename = "am", default, skip_serializing_if = "is_default")]
    pub archived_mail: Box<[crate::HeldMessage]>,
    /// The result of a completed agent.
    #[serde(rename = "re", default, skip_serializing_if = "is_default")]
    pub result: Option<Box<Payload>>,
    /// The last number given to a step or message.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub sequence: u64,
    /// The highest sequence number of a step that a stash has dropped.
    #[serde(rename = "dr", default, skip_serializing_if = "is_default")]
    pub dropped: u64,
    /// Present once the program has used turns.
    #[serde(rename = "tu", default, skip_serializing_if = "is_default")]
    pub turns: Option<Box<crate::AgentTurns>>,
    /// The steps that the last upgrade added, and that an operator has skipped in old iterations.
    #[serde(rename = "sk", default, skip_serializing_if = "is_default")]
    pub skipped_steps: Box<[crate::SkippedStep]>,
    /// How often a resume has extended the full journal.
    #[serde(rename = "je", default, skip_serializing_if = "is_default")]
    pub journal_extensions: u8,
    /// Whether a run ended with a ticket, on which it may have started a step that has no record.
    #[serde(rename = "lt", default, skip_serializing_if = "is_default")]
    pub lost_ticket: bool,
    /// The numbers of dependent records.
    #[serde(rename = "k", default, skip_serializing_if = "is_default")]
    pub counts: RecordCounts,
    /// The creation time.
    #[serde(rename = "c")]
    pub created: TimeMs,
    /// When the state last changed.
    #[serde(rename = "t")]
    pub updated: TimeMs,
}

/// How a sub-agent enters its parent's program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildEntry {
    /// The value of `PRISM_AGENT_ENTRY`.
    #[serde(rename = "e", default, skip_serializing_if = "is_default")]
    pub entry: Option<Text>,
    /// Replaces the program's command, unless empty.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub command: Vec<String>,
}

/// The numbers of an agent's dependent records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCounts {
    /// Steps in memory.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub steps: u32,
    /// Steps that are unfinished or need a decision.
    #[serde(rename = "o", default, skip_serializing_if = "is_default")]
    pub open_steps: u32,
    /// Steps that the process is executing.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub running_steps: u32,
    /// Running steps that have exceeded their timeout.
    #[serde(rename = "od", default, skip_serializing_if = "is_default")]
    pub overdue_steps: u32,
    /// Open steps that are exempt from the limit. See [`crate::StepRecord::is_set_aside`].
    #[serde(rename = "sa", default, skip_serializing_if = "is_default")]
    pub set_aside_steps: u32,
    /// Steps in archives.
    #[serde(rename = "a", default, skip_serializing_if = "is_default")]
    pub archived_steps: u32,
    /// Stashes in memory.
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub stashes: u32,
    /// Messages in the mailbox.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub messages: u32,
    /// Finished turns in memory.
    #[serde(rename = "t", default, skip_serializing_if = "is_default")]
    pub turns: u32,
    /// Direct children.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub children: u32,
}

impl RecordCounts {
    /// Adds `delta` to each count that includes the record.
    pub(crate) fn add(&mut self, record: Option<&Record>, delta: i32) {
        let add = |count: &mut u32| *count = count.saturating_add_signed(delta);
        match record {
            Some(Record::Step(step)) => {
                add(&mut self.steps);
                if step.is_open() {
                    add(&mut self.open_steps);
                }
                if step.is_set_aside() {
                    add(&mut self.set_aside_steps);
                }
                if step.overdue {
                    add(&mut self.overdue_steps);
                }
                if step.state == StepState::Running {
                    add(&mut self.running_steps);
                }
            }
            Some(Record::Stash(_)) => add(&mut self.stashes),
            Some(Record::Turn(_)) => add(&mut self.turns),
            Some(Record::Message(_)) => add(&mut self.messages),
            _ => {}
        }
    }
}

/// One process of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRun {
    /// Absent for an external agent.
    #[serde(rename = "i", default, skip_serializing_if = "is_default")]
    pub instance: Option<InstanceId>,
    /// Wall time is charged up to here. Absent until the process runs.
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub metered: Option<TimeMs>,
    /// When to check a wall time budget.
    #[serde(rename = "n", default, skip_serializing_if = "is_default")]
    pub next_meter: Option<TimeMs>,
    /// The CPU time charged so far.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub cpu_time: Millis,
    /// Whether the run recorded a result, an action or a stash.
    #[serde(rename = "p", default, skip_serializing_if = "is_default")]
    pub progressed: bool,
    /// How far the replay is.
    #[serde(rename = "rp", default, skip_serializing_if = "is_default")]
    pub replay: ReplayStage,
    /// Whether the run went idle with a query waiting. It then replays no further steps by itself.
    #[serde(rename = "qi", default, skip_serializing_if = "is_default")]
    pub idled: bool,
    /// Whether an upgrade or a drain needs a new process.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub replace: bool,
    /// The deadline for open steps. New steps are held meanwhile.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub stop_by: Option<TimeMs>,
    /// When the idle process was frozen. It has saved its directory and uses no wall time.
    #[serde(rename = "fz", default, skip_serializing_if = "is_default")]
    pub frozen: Option<TimeMs>,
    /// The number of the [`crate::StepTicket`] that the host holds. Needs data format 5.
    #[serde(rename = "tk", default, skip_serializing_if = "is_default")]
    pub ticket: Option<u64>,
    /// Whether the agent has adopted a fork's files, which a late save of this run must not replace.
    #[serde(rename = "od", default, skip_serializing_if = "is_default")]
    pub outdated: bool,
    /// Whether the process must stop now.
    #[serde(rename = "s", default, skip_serializing_if = "is_default")]
    pub stopping: bool,
}

/// The desired state of an agent's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessWant {
    /// There is no process, and none is needed.
    None,
    /// Restore this archive first.
    Unarchive(BlobRef),
    /// Start a process at this time or later.
    Start(TimeMs),
    /// Keep the instance, and report its end.
    Keep(InstanceId),
    /// Stop the instance, and report its end.
    Stop(InstanceId),
}

/// The desired state of a job that an agent started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobWant {
    /// Let the job run.
    Run,
    /// Pause the job.
    Pause,
    /// Cancel the job, and report its end.
    Cancel,
}

impl AgentRecord {
    /// The state that users see.
    pub fn state(&self) -> AgentState {
        let running = self
            .run
            .as_ref()
            .is_some_and(|run| run.metered.is_some() && !run.stopping);
        match self.phase {
            AgentPhase::Active | AgentPhase::Waiting if self.is_paused() => AgentState::Paused,
            AgentPhase::Active if running => AgentState::Running,
            AgentPhase::Active => AgentState::Pending,
            AgentPhase::Waiting => AgentState::Waiting,
            AgentPhase::Parked => AgentState::Parked,
            AgentPhase::Cancelling => AgentState::Cancelling,
            AgentPhase::Completed => AgentState::Completed,
            AgentPhase::Failed => AgentState::Failed,
            AgentPhase::Cancelled => AgentState::Cancelled,
        }
    }

    /// Explains [`Self::state`].
    pub fn cause(&self) -> Option<AgentCause> {
        if self.state() != AgentState::Paused {
            return self.phase_cause.as_deref().cloned();
        }
        let model_limit = || self.model_limit.as_deref().map(str::to_owned);
        let spent = self.budget_reached().or_else(model_limit);
        Some(match (self.pause, spent) {
            (None, _) => AgentCause::new(
                AgentReason::ParentPaused,
                "the parent agent is paused or has failed",
            ),
            (_, Some(message)) => AgentCause::new(AgentReason::BudgetReached, &message),
            (Some(AgentReason::BudgetReached), None) if self.fork.is_some() => AgentCause::new(
                AgentReason::BudgetReached,
                "the budget that this fork shares with its original is used up",
            ),
            (Some(reason), None) => AgentCause::new(reason, "paused by request"),
        })
    }

    /// Whether the agent has completed, failed or been cancelled.
    pub fn is_finished(&self) -> bool {
        self.state().is_finished()
    }

    /// Whether the agent is cancelling or finished.
    pub fn is_ending(&self) -> bool {
        !matches!(
            self.phase,
            AgentPhase::Active | AgentPhase::Waiting | AgentPhase::Parked
        )
    }

    /// Whether a pause is in effect. Cancelling overrides a pause.
    pub fn is_paused(&self) -> bool {
        (self.pause.is_some() || self.parent_paused) && !self.is_ending()
    }

    /// Whether the program can still do its work, if need be after a resume.
    pub fn can_continue(&self) -> bool {
        !self.is_ending() || (self.phase == AgentPhase::Failed && !self.abandoned)
    }

    /// Whether children and jobs must wait for a resume.
    pub(crate) fn pauses_dependents(&self) -> bool {
        self.is_paused() || (self.is_ending() && self.can_continue())
    }

    /// How far the current run's replay is.
    pub fn replay_stage(&self) -> ReplayStage {
        self.run
            .as_ref()
            .map_or(ReplayStage::Done, |run| run.replay)
    }

    /// The step that an upgrade has added to an old iteration, if it has parked the agent.
    pub fn added_step(&self) -> Option<&crate::StepSummary> {
        let divergence = self.phase_cause.as_ref()?.divergence.as_ref()?;
        divergence.added.then_some(&divergence.requested)
    }

    /// Whether the agent has a frozen process that it does not need now.
    pub fn is_frozen(&self) -> bool {
        self.frozen_since().is_some()
    }

    pub(crate) fn frozen_since(&self) -> Option<TimeMs> {
        let run = self.run.as_ref()?;
        run.frozen.filter(|_| run.stopping || !self.needs_run())
    }

    /// The instance of the current run.
    pub fn instance(&self) -> Option<InstanceId> {
        self.run.as_ref()?.instance
    }

    /// The desired state of the process.
    pub fn process_want(&self, now: TimeMs) -> ProcessWant {
        if let Some(run) = &self.run {
            let want = if run.stopping {
                ProcessWant::Stop
            } else {
                ProcessWant::Keep
            };
            return run.instance.map_or(ProcessWant::None, want);
        }
        // A longer delay means that the clock was set back.
        let backs_off = self.phase == AgentPhase::Active && self.due.since(now) <= BACKOFF_MAX;
        match self.archives.last() {
            _ if !self.needs_run() => ProcessWant::None,
            Some(blob) => ProcessWant::Unarchive(*blob),
            None if self.external => ProcessWant::None,
            None if backs_off => ProcessWant::Start(self.due.max(now)),
            None => ProcessWant::Start(now),
        }
    }

    /// The desired state of the job of an open step with this `cleanup` flag.
    pub fn job_want(&self, cleanup: bool) -> JobWant {
        if self.pauses_dependents() {
            JobWant::Pause
        } else if self.is_finished() || (self.is_ending() && !cleanup) {
            JobWant::Cancel
        } else {
            JobWant::Run
        }
    }

    pub(crate) fn needs_run(&self) -> bool {
        matches!(self.phase, AgentPhase::Active | AgentPhase::Cancelling) && !self.is_paused()
    }

    pub(crate) fn budget_reached(&self) -> Option<String> {
        self.budget.as_ref()?.reached(&self.usage)
    }

    /// When a top-level agent finished, unless it is being deleted.
    pub(crate) fn retained_since(&self) -> Option<TimeMs> {
        (self.parent.is_none() && self.is_finished() && !self.deleting).then_some(self.updated)
    }

    /// When a tick must next process this agent.
    pub(crate) fn next_timer(&self) -> Option<TimeMs> {
        let run = self.run.as_deref().filter(|run| !run.stopping);
        [
            self.cascade.then_some(TimeMs(0)),
            (self.phase == AgentPhase::Cancelling).then_some(self.due),
            self.turn_cleanup_deadline(),
            run.and_then(|run| run.stop_by),
            run.and_then(|run| run.next_meter),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// When the journal may be moved out of memory, if the agent is idle and has records to move.
    pub(crate) fn archive_at(&self) -> Option<TimeMs> {
        let idle = self.run.is_none() && !self.needs_run() && !self.deleting;
        let has_records = self.counts.steps > self.counts.open_steps || self.counts.stashes > 0;
        (idle && has_records && !self.is_adoptable()).then(|| self.updated.after(ARCHIVE_AFTER))
    }
}
