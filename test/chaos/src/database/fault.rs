//! The faults that target the database, and the effect that each must have on it.

/// A fault of the database or its node, which also holds the sandboxes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DatabaseFault {
    /// A new revision rolls out.
    Update,
    /// The leader is killed just after it accepts a new revision.
    UpdateKillLeader,
    /// The node's daemon is killed just after a new revision is accepted.
    UpdateKillDaemon,
    /// The node is drained, then uncordoned.
    Drain,
    /// Only the node's daemon is killed.
    KillDaemon,
    /// Every process of the node is killed.
    KillNode,
    /// The node is cut off until it is offline.
    Partition,
    /// A new revision is applied while the node is cut off and offline.
    PartitionUpdate,
    /// The node's disk is full until PostgreSQL refuses a row.
    FullDisk,
    /// The node restarts from a copy of its disk that predates the volume's latest backup.
    RevertDisk,
}

/// What happened to the database between a fault's start and the recovery.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultEffect {
    /// Starts of the database.
    pub starts: usize,
    /// Inserts that failed for any reason.
    pub failed_writes: usize,
    /// Inserts that PostgreSQL refused because its disk was full.
    pub disk_errors: usize,
    /// Rows acknowledged after the recovery.
    pub rows_after: usize,
}

/// Why a fault's effect fails the run.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FaultViolation {
    /// The fault did not affect the database, so it tested nothing.
    #[error("the fault did not hit the database")]
    Missed,
    /// The database restarted although it should have kept running.
    #[error("the database restarted although it should have kept running")]
    Restarted,
    /// No row was acknowledged afterwards.
    #[error("writes to the database did not resume")]
    WritesStopped,
}

impl DatabaseFault {
    /// The fault's name in the report.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Update => "db_update",
            Self::UpdateKillLeader => "db_update_kill_leader",
            Self::UpdateKillDaemon => "db_update_kill_daemon",
            Self::Drain => "db_drain",
            Self::KillDaemon => "db_kill_daemon",
            Self::KillNode => "db_kill_node",
            Self::Partition => "db_partition",
            Self::PartitionUpdate => "db_partition_update",
            Self::FullDisk => "db_full_disk",
            Self::RevertDisk => "db_revert_disk",
        }
    }
}

impl FaultEffect {
    /// Checks the effect of a database fault, or with `None`, of a fault elsewhere in the cluster.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(self, fault: Option<DatabaseFault>) -> Result<(), FaultViolation> {
        let (hit, may_restart) = match fault {
            None | Some(DatabaseFault::KillDaemon) => (true, false),
            Some(DatabaseFault::Partition) => (self.failed_writes > 0, false),
            Some(DatabaseFault::FullDisk) => (self.disk_errors > 0, true),
            Some(
                DatabaseFault::Update
                | DatabaseFault::UpdateKillLeader
                | DatabaseFault::UpdateKillDaemon
                | DatabaseFault::PartitionUpdate
                | DatabaseFault::Drain
                | DatabaseFault::KillNode
                | DatabaseFault::RevertDisk,
            ) => (self.starts > 0, true),
        };
        if self.rows_after == 0 {
            Err(FaultViolation::WritesStopped)
        } else if !hit {
            Err(FaultViolation::Missed)
        } else if self.starts > 0 && !may_restart {
            Err(FaultViolation::Restarted)
        } else {
            Ok(())
        }
    }
}
