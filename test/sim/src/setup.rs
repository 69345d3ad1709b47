//! Derives cluster size, client behaviour and fault kinds from a seed. Each fault kind is enabled independently (swarm testing),
//! so some runs have one kind and others have all.

use prism_state::CoolingPolicy;
use prism_types::Millis;

use crate::rng::Rng;

/// Maximum number of messages in flight to a worker when no faults are active.
pub const OUTBOX_CAPACITY: usize = 1_024;

/// The kinds of work in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scenario {
    /// Only jobs.
    #[default]
    Jobs,
    /// Jobs, sandboxes and workloads.
    Instances,
    /// Agents and one job.
    Agents,
}

macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The kinds of fault, each on or off for a whole run.
        #[derive(Clone, Copy, Debug, Default)]
        pub struct Kinds { $($(#[doc = $doc])+ pub $name: bool),+ }

        impl Kinds {
            fn draw(rng: &mut Rng) -> Self {
                // Vary the probability, so that some runs enable few kinds of fault and others enable most.
                let odds = [150, 400, 700][rng.index(3)];
                Self { $($name: rng.permille(odds)),+ }
            }
        }
    };
}

kinds! {
    /// Messages are lost.
    loss,
    /// Messages are duplicated.
    duplicates,
    /// Messages are delayed and reordered.
    delays,
    /// Two-way and one-way partitions.
    partitions,
    /// Partitions that come and go.
    flapping,
    /// Sessions break.
    breaks,
    /// Servers crash.
    server_crashes,
    /// All servers crash at once.
    blackouts,
    /// Daemons of workers crash.
    daemon_crashes,
    /// Supervisors of workers die.
    supervisor_deaths,
    /// Worker machines lose power.
    machine_crashes,
    /// Servers and workers freeze temporarily.
    pauses,
    /// A worker's daemon stalls while its connection stays alive.
    stalls,
    /// Wall clocks jump.
    clocks,
    /// Disks are slow.
    slow_disks,
    /// Syncs fail.
    failing_disks,
    /// Disks are full for a while.
    full_disks,
    /// Servers are replaced by ones with empty disks.
    server_replacements,
    /// Workers are replaced by ones with empty disks.
    worker_replacements,
    /// Leaders are asked to transfer leadership.
    transfers,
    /// A deposed leader does not notice for a while.
    late_notice,
}

/// Chooses when records leave memory. Half of the seeds have the default, which outlasts most runs.
/// A generator of its own leaves the events of those seeds independent of this choice.
pub fn draw_cooling(seed: u64) -> CoolingPolicy {
    let (mut rng, default) = (
        Rng::new(seed.rotate_left(32) ^ 0xc01d),
        CoolingPolicy::default(),
    );
    match rng.below(6) {
        0 => CoolingPolicy::IMMEDIATE,
        1 => CoolingPolicy {
            after: Millis(rng.within(100, 3_000)),
            ..default
        },
        2 => CoolingPolicy { keep: 1, ..default },
        _ => default,
    }
}

/// The parameters of a run, derived from its seed.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Servers: 1, 3 or 5.
    pub servers: u32,
    /// Workers: 1 to 8.
    pub workers: u32,
    /// Clients: 1 to 4.
    pub clients: u32,
    /// Duration of the fault phase, in simulated milliseconds.
    pub fault_phase_ms: u64,
    /// Mean time between faults, in simulated milliseconds.
    pub fault_interval_ms: u64,
    /// The enabled kinds of fault.
    pub kinds: Kinds,
    /// Entries after which a server takes a snapshot.
    pub snapshot_every: u64,
    /// Number of revisions in the store's history window.
    pub window: usize,
    /// Minimum and maximum election timeout, in milliseconds.
    pub election: (u64, u64),
    /// Maximum number of messages in flight to a worker.
    pub outbox: usize,
    /// Total number of jobs that clients submit.
    pub jobs: u32,
    /// The largest offset or jump of a wall clock, in milliseconds.
    pub clock_skew: u32,
}

impl Setup {
    /// Chooses random parameters.
    pub fn draw(rng: &mut Rng) -> Self {
        let jobs = [2, 3, 6, 10_u32][rng.index(4)];
        let clients = [1, 2, 3, 4][rng.index(4)];
        // Round up so that every client submits the same number of jobs.
        let jobs = u32::div_ceil(jobs, clients) * clients;
        // Until faults heal, often make the outbox too small for a session's first messages.
        let small_outbox = jobs <= 6 && rng.permille(850);
        Self {
            servers: [1, 3, 3, 3, 5, 5][rng.index(6)],
            workers: [1, 2, 3, 3, 4, 5, 8][rng.index(7)],
            clients,
            fault_phase_ms: rng.within(20_000, 70_000),
            fault_interval_ms: rng.within(400, 4_000),
            kinds: Kinds::draw(rng),
            snapshot_every: rng.within(15, 80),
            window: [4, 16, 256][rng.index(3)],
            election: (1_000, [1_100, 2_000][rng.index(2)]),
            outbox: if small_outbox {
                jobs as usize + 1
            } else {
                OUTBOX_CAPACITY
            },
            jobs,
            clock_skew: 3_600_000,
        }
    }

    /// Shrinks the cluster and its other work, so that most faults hit an agent.
    pub(crate) fn focus_on_agents(&mut self) {
        (self.clients, self.jobs) = (1, 1);
        self.servers = self.servers.min(3);
        self.workers = self.workers.min(3);
        self.fault_phase_ms = self.fault_phase_ms / 2 + 10_000;
        // Sleeps follow the wall clock, so a leader that is an hour behind prolongs them by an hour.
        self.clock_skew = 20_000;
    }
}
