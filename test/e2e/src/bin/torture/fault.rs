//! The faults that the torture test can inject in an epoch (one round of the test).

use rustix::io::Errno;

use prism_e2e::chaos::{Daemon, Shim};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// `kill -9` of `prismd`.
    KillPrismd,
    /// `kill -9` of the supervisor.
    KillSupervisor,
    /// `kill -9` of both `prismd` and the supervisor.
    KillBoth,
    /// `kill -9` of `prismctl run`.
    KillRun,
    /// A sync of the store's log fails.
    SyncFails,
    /// A write to the store's log fails.
    WriteFails,
    /// Writes to the supervisor's journal fail with `ENOSPC`.
    JournalFull,
    /// Every sync of the store's log is delayed.
    SlowDisk,
    /// The wall clock is an hour ahead.
    ClockAhead,
    /// The wall clock is an hour behind.
    ClockBehind,
    /// No fault. The epoch only exercises cancel, pause and resume.
    None,
}

impl Fault {
    /// All kinds.
    pub const ALL: &[Self] = &[
        Self::KillPrismd,
        Self::KillSupervisor,
        Self::KillBoth,
        Self::KillRun,
        Self::SyncFails,
        Self::WriteFails,
        Self::JournalFull,
        Self::SlowDisk,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::None,
    ];

    /// The name used in the JSON report.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillPrismd => "prismd",
            Self::KillSupervisor => "supervisor",
            Self::KillBoth => "both",
            Self::KillRun => "prismctl_run",
            Self::SyncFails => "sync_fails",
            Self::WriteFails => "write_fails",
            Self::JournalFull => "journal_full",
            Self::SlowDisk => "slow_disk",
            Self::ClockAhead => "clock_ahead",
            Self::ClockBehind => "clock_behind",
            Self::None => "none",
        }
    }

    /// Whether the fault kills a process.
    pub fn is_kill(self) -> bool {
        matches!(
            self,
            Self::KillPrismd | Self::KillSupervisor | Self::KillBoth | Self::KillRun
        )
    }

    /// Whether the fault may destroy sandboxes.
    pub fn may_lose_sandboxes(self) -> bool {
        matches!(self, Self::KillSupervisor | Self::KillBoth)
    }

    /// Whether the fault makes `prismd` exit on its own.
    pub fn is_fatal(self) -> bool {
        matches!(self, Self::SyncFails | Self::WriteFails)
    }

    /// Configures the fault injection library (`shim`) for this fault. Does nothing for faults that kill a process.
    pub fn inject(self, shim: &Shim, daemon: &Daemon, after: u32) {
        const HOUR_MS: i64 = 3_600_000;
        let log = daemon.data().join("store/log");
        match self {
            Self::SyncFails => shim.fail("sync", &log, Errno::IO, after),
            Self::WriteFails => shim.fail("write", &log, Errno::IO, after),
            Self::JournalFull => {
                let journal = daemon.data().join("supervisor/journal");
                shim.fail("write", &journal, Errno::NOSPC, 0);
            }
            Self::SlowDisk => shim.slow("sync", &log, 100),
            Self::ClockAhead => shim.offset_clock(HOUR_MS),
            Self::ClockBehind => shim.offset_clock(-HOUR_MS),
            Self::KillPrismd
            | Self::KillSupervisor
            | Self::KillBoth
            | Self::KillRun
            | Self::None => {}
        }
    }
}
