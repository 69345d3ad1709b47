//! Blocks writes in a sandbox over its disk limit by setting the soft `RLIMIT_FSIZE` to zero, since
//! quotas are not always available. A sandbox that raises the limit and keeps growing is stopped,
//! but keeps its files.

use std::time::Duration;

use prism_types::{ExitStatus, RunReport, StopCause};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::disk::DiskAccount;
use super::limits::format_size;
use super::run::{Run, RunKind};
use super::state::Supervisor;
use crate::child::ProcessLimits;

/// Bytes and files up to which a sandbox is counted.
pub(super) const COUNTED: (u64, u64) = (u64::MAX, 2 << 20);

/// Between two counts of a full one in which a command may be making room.
pub(super) const AGAIN: Duration = Duration::from_millis(100);

/// Bytes and files by which a full one may still grow: folders and empty files are not refused.
const SLACK: (u64, u64) = (64 << 20, 100_000);

/// How far it is with a full one.
#[derive(Clone, Copy, Debug)]
pub(super) enum DiskFullPhase {
    /// Writes were still going on while it was counted.
    Found,
    /// It had so many bytes and files when nothing could be written any more.
    At(u64, u64),
    /// It has room again; what was forked while the others were told is still to be.
    Freed,
}

impl Supervisor {
    fn account_of(&mut self, sandbox: usize) -> Option<&mut DiskAccount> {
        self.run(sandbox)
            .filter(|run| run.kind == RunKind::Sandbox)?
            .disk
            .as_mut()
    }

    /// Refuses the writes of a run that was found above its limit; false if that does not help.
    pub(super) fn refuse_writes(&mut self, index: usize, (bytes, files): (u64, u64)) -> bool {
        let Some(account) = self.account_of(index).filter(|_| files <= COUNTED.1) else {
            return false;
        };
        account.full = Some(match account.full {
            None | Some(DiskFullPhase::Freed) => DiskFullPhase::Found,
            Some(DiskFullPhase::Found) => DiskFullPhase::At(bytes, files),
            Some(DiskFullPhase::At(b, f)) if bytes > b + SLACK.0 || files > f + SLACK.1 => {
                return false;
            }
            Some(at) => at,
        });
        self.limit_files(index);
        true
    }

    /// A run was found within its limit.
    pub(super) fn allow_writes(&mut self, index: usize) {
        if let Some(account) = self.account_of(index)
            && let Some(was) = account.full
        {
            account.full = (!matches!(was, DiskFullPhase::Freed)).then_some(DiskFullPhase::Freed);
            self.limit_files(index);
        }
    }

    /// The command before may have made room, which the next one must not have to wait for.
    pub(super) fn look_for_room(&mut self, sandbox: usize) {
        if self
            .account_of(sandbox)
            .is_some_and(|a| is_full(a) && a.is_within_limits() == Some(true))
        {
            self.allow_writes(sandbox);
        }
    }

    fn limit_files(&self, index: usize) {
        let Some(sandbox) = &self.runs[index] else {
            return;
        };
        let (soft, hard) = limits_in(sandbox).file_sizes();
        let hard = getrlimit(Resource::Fsize)
            .maximum
            .map_or(hard, |ours| ours.min(hard));
        let limit = Rlimit {
            current: Some(soft.min(hard)),
            maximum: Some(hard),
        };
        for pid in self
            .all_in(index)
            .into_iter()
            .filter_map(|pid| Pid::from_raw(pid.cast_signed()))
        {
            let _ended_meanwhile = prlimit(Some(pid), Resource::Fsize, limit);
        }
    }

    /// Programs only say "File too large".
    pub(super) fn name_full_disk(&self, command: &Run, report: &mut RunReport) {
        let RunKind::Exec(sandbox) = command.kind else {
            return;
        };
        let Some(account) = self.runs[sandbox].as_ref().and_then(|s| s.disk.as_ref()) else {
            return;
        };
        let failed = report.cause == StopCause::None && report.exit != ExitStatus::Code(0);
        if failed
            && account
                .is_within_limits()
                .map_or(is_full(account), |room| !room)
        {
            report.cause = StopCause::DiskExceeded;
            let why = format!(
                "the sandbox's disk is full (limit {} or {} files): writes fail until files are removed",
                format_size(account.bytes()),
                super::file_count_limit(account.bytes())
            );
            report.replace_detail(why);
        }
    }
}

fn is_full(account: &DiskAccount) -> bool {
    matches!(
        account.full,
        Some(DiskFullPhase::Found | DiskFullPhase::At(..))
    )
}

/// The limits of each process in a sandbox, as its disk is now.
pub(super) fn limits_in(sandbox: &Run) -> ProcessLimits {
    let each = ProcessLimits::of(&sandbox.limits);
    match &sandbox.disk {
        Some(account) if is_full(account) => {
            each.with_disk_size(account.bytes()).with_soft_file_limit(0)
        }
        Some(account) => each
            .with_disk_size(account.bytes())
            .with_soft_file_limit(account.bytes()),
        None => each,
    }
}
