//! Selects the kinds of fault that a run injects.

use anyhow::{Context, Result};

use crate::database::DatabaseFault;
use crate::fault::Fault;
use crate::site::StoreBackend;
use crate::soak::VERDICT_MINUTES_MIN;

/// The faults that apply to either store.
const COMMON: &[Fault] = &[
    Fault::KillServer,
    Fault::KillLeader,
    Fault::KillWorker,
    Fault::PauseServer,
    Fault::PauseLeader,
    Fault::PauseWorker,
    Fault::Partition,
    Fault::IsolateLeader,
    Fault::OneWay,
    Fault::Flapping,
    Fault::CutWorker,
    Fault::RouterRestart,
    Fault::FullDisk,
    Fault::Delay,
    Fault::RevertServer,
    Fault::ClockJump,
    Fault::ClockJumpLeader,
    Fault::DamageRepository,
    Fault::BucketOutage,
    Fault::BucketDown,
    Fault::Database(DatabaseFault::Update),
    Fault::Database(DatabaseFault::UpdateKillLeader),
    Fault::Database(DatabaseFault::UpdateKillDaemon),
    Fault::Database(DatabaseFault::Drain),
    Fault::Database(DatabaseFault::KillDaemon),
    Fault::Database(DatabaseFault::KillNode),
    Fault::Database(DatabaseFault::Partition),
    Fault::Database(DatabaseFault::PartitionUpdate),
    Fault::Database(DatabaseFault::FullDisk),
    Fault::Database(DatabaseFault::RevertDisk),
];

/// A fault takes about eight seconds, so a one-minute run has a fixed sample.
const SAMPLE: &[Fault] = &[
    Fault::Database(DatabaseFault::UpdateKillLeader),
    Fault::Database(DatabaseFault::KillDaemon),
    Fault::Database(DatabaseFault::KillNode),
    Fault::Database(DatabaseFault::Drain),
    Fault::Database(DatabaseFault::FullDisk),
    Fault::PauseLeader,
    Fault::Partition,
    Fault::IsolateLeader,
    Fault::FullDisk,
];

/// The sample includes the first of these. With etcd, the servers have no log whose sync could fail.
const fn specific_to(store: StoreBackend) -> &'static [Fault] {
    match store {
        StoreBackend::Raft => &[Fault::SyncFails, Fault::FlushFails, Fault::DamageStore],
        StoreBackend::Etcd => &[
            Fault::KillEtcd,
            Fault::KillEtcds,
            Fault::PauseEtcd,
            Fault::PauseEtcds,
            Fault::CutEtcd,
        ],
    }
}

const fn is_clock_jump(fault: &Fault) -> bool {
    matches!(fault, Fault::ClockJump | Fault::ClockJumpLeader)
}

/// The kinds of fault that a run must inject.
#[derive(Debug, PartialEq, Eq)]
pub struct FaultPlan {
    pub(crate) faults: Vec<Fault>,
    /// Whether this is the one-minute sample, which has no agents and no backups.
    pub is_sample: bool,
}

impl FaultPlan {
    /// The default plan for a run of this length.
    pub fn new(store: StoreBackend, minutes: u64) -> Self {
        let is_sample = minutes == 1;
        let mut faults = match is_sample {
            true => [SAMPLE, &specific_to(store)[..1]].concat(),
            false => [COMMON, specific_to(store)].concat(),
        };
        // Resource use levels off only with retention by age, which follows the wall clock.
        faults.retain(|fault| minutes < VERDICT_MINUTES_MIN || !is_clock_jump(fault));
        Self { faults, is_sample }
    }

    /// The faults in a comma-separated list of names.
    ///
    /// # Errors
    /// Fails if a name is unknown, or belongs to the other store.
    pub fn select(store: StoreBackend, names: &str) -> Result<Self> {
        let known = [COMMON, specific_to(store)].concat();
        let find = |name: &str| {
            let fault = known.iter().copied().find(|fault| fault.name() == name);
            fault.with_context(|| {
                let names = Vec::from_iter(known.iter().map(|fault| fault.name()));
                format!("--faults: expected {}, found {name:?}", names.join(", "))
            })
        };
        Ok(Self {
            faults: names.split(',').map(find).collect::<Result<_>>()?,
            is_sample: false,
        })
    }

    /// The names of the faults.
    pub fn names(&self) -> Vec<&'static str> {
        self.faults.iter().map(|fault| fault.name()).collect()
    }

    /// Whether a node's clock jumps during the run.
    pub fn moves_clocks(&self) -> bool {
        self.faults.iter().any(is_clock_jump)
    }

    /// Whether the run needs an S3 server.
    pub fn needs_bucket(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|fault| matches!(fault, Fault::BucketOutage | Fault::BucketDown))
    }
}
