//! Deliberate bugs that show the simulation can detect them. They exist only in simulated components.

use crate::setup::Scenario;

macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $name:ident = $text:literal,)+) => {
        /// A deliberately injected bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug { $($(#[doc = $doc])+ $name),+ }

        impl Bug {
            /// Every bug.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// The name used on the command line.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text),+ }
            }
        }
    };
}

bugs! {
    /// The leader acknowledges a request before its commit is durable.
    AckBeforeCommit = "ack-before-commit",
    /// The log reports writes as durable without syncing them.
    SkipFsync = "skip-fsync",
    /// The state machine applies writes without checking their fence (the leader's fencing token).
    FenceNotChecked = "fence-not-checked",
    /// A heartbeat from an old session renews the node's lease.
    OldHeartbeatRenews = "old-heartbeat-renews",
    /// A redelivered result is recorded again.
    RecordedTwice = "recorded-twice",
    /// A client retries a request without its idempotency key.
    RetryWithoutKey = "retry-without-key",
    /// A run's exit is reported before it is in the journal.
    ReportedBeforeJournal = "reported-before-journal",
    /// A restarted worker lists a result in its inventory but never sends it.
    WorkerForgets = "worker-forgets",
    /// The applied index is persisted separately from the state it describes.
    AppliedApart = "applied-apart",
    /// A vote is not persisted.
    VoteNotPersisted = "vote-not-persisted",
    /// A server with data bootstraps a cluster when it starts.
    BootstrapOverData = "bootstrap-over-data",
    /// A reconnected worker keeps running work that was reassigned.
    SupersededNotStopped = "superseded-not-stopped",
    /// The result of an old attempt is recorded for the current one.
    LateResultRecorded = "late-result-recorded",
    /// A worker adds a new session's concurrency slots to its existing ones instead of replacing them.
    CapacityTwice = "capacity-counted-twice",
    /// A snapshot omits the fence.
    SnapshotLosesFence = "snapshot-loses-fence",
    /// A request to stop a task is not resent in the worker's next session.
    CancelLost = "cancel-lost",
    /// A leader serves reads without confirming its leadership.
    StaleRead = "stale-read",
    /// A heartbeat in the same session revives an offline node whose work was reassigned.
    OfflineKeepsSession = "offline-keeps-session",
    /// A lagging worker's session ends, but its connection stays open.
    FullKeepsConnection = "full-keeps-connection",
    /// A new leader whose clock is behind does not adjust the due times of retries.
    ClockBehind = "clock-behind",
    /// A follower appends entries without checking the preceding one.
    LogNotMatched = "log-not-matched",
    /// A watch that fell behind silently skips the missing commits.
    WatchSkips = "watch-skips",
    /// A new leader does not load the idempotency keys.
    KeysNotLoaded = "keys-not-loaded",
    /// A supervisor lets a run live beyond its lease.
    LeaseOutlived = "lease-outlived",
    /// A node's single-instance work is rescheduled before its lease expires.
    LeaseNotAwaited = "lease-not-awaited",
    /// A leader ignores a checksum mismatch between a worker's inventory and its own view.
    DifferenceMissed = "difference-missed",
    /// A failed sync is retried instead of stopping the server.
    SyncRetried = "sync-retried",
    /// A restarted daemon treats the driver's runs as missing.
    RunsNotAdopted = "runs-not-adopted",
    /// The leader does not resend the desired state of instances in a new session.
    OrdersNotRepeated = "orders-not-repeated",
    /// A rollout stops all old replicas at once.
    OldReplicasStopAtOnce = "old-replicas-stop-at-once",
    /// A worker confirms the deletion of a replica that is still running.
    StopReportedEarly = "stop-reported-early",
    /// Extending a sandbox's lifetime overwrites a longer one.
    ExtensionOverwrites = "extension-overwrites",
    /// A paused sandbox loses its retention when it stops.
    StopEndsPause = "stop-ends-pause",
    /// An agent's journal lacks its local steps after it is restored from an archive.
    ArchiveLosesSteps = "archive-loses-steps",
    /// Each attempt of an agent step gets its own effect key (idempotency key).
    EffectKeyPerAttempt = "effect-key-per-attempt",
    /// An agent step that must park (wait for an operator) is recorded as one that may be retried.
    ParkIgnored = "park-ignored",
    /// A supervisor lets an agent run beyond its lease.
    AgentOutlivesLease = "agent-outlives-lease",
    /// A step's result commits without its directory version.
    DirectorySavedLate = "directory-saved-late",
    /// Each run of an agent sends its messages again.
    SendNotReplayed = "send-not-replayed",
    /// The journal of a woken agent stays in its archive.
    NeverUnarchived = "never-unarchived",
    /// The commit that cools a record deletes its resident keys, but writes no cold keys.
    CooledNotStored = "cooled-not-stored",
    /// The commit that warms a record leaves its cold keys in the store.
    WarmedStaysCold = "warmed-stays-cold",
    /// A fork gets its original's current directory instead of that of its turn.
    ForkHasLaterFiles = "fork-has-later-files",
}

impl Bug {
    /// The scenario that can find this bug.
    pub const fn scenario(self) -> Scenario {
        match self {
            Self::RunsNotAdopted
            | Self::OrdersNotRepeated
            | Self::OldReplicasStopAtOnce
            | Self::ExtensionOverwrites
            | Self::StopEndsPause
            | Self::StopReportedEarly => Scenario::Instances,
            _ if self.agent_invariant().is_some() => Scenario::Agents,
            _ => Scenario::Jobs,
        }
    }

    /// For a bug in agents, the invariant that must detect it.
    pub const fn agent_invariant(self) -> Option<&'static str> {
        Some(match self {
            Self::ArchiveLosesSteps | Self::EffectKeyPerAttempt => "effects_happen_once",
            Self::ParkIgnored => "parked_steps_need_an_operator",
            Self::AgentOutlivesLease => "an_agent_has_one_process",
            Self::DirectorySavedLate | Self::ForkHasLaterFiles => "directories_match_journals",
            Self::SendNotReplayed => "messages_arrive_once_in_order",
            Self::NeverUnarchived => "agents_finish",
            Self::WarmedStaysCold => "cold_records_are_unchanged",
            _ => return None,
        })
    }
}

impl std::str::FromStr for Bug {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let found = Self::ALL.iter().find(|b| b.name() == text);
        found.copied().ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|b| b.name()).collect();
            anyhow::anyhow!("no bug {text:?}: expected one of {}", names.join(", "))
        })
    }
}
