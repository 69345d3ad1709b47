//! The leader's decisions as synchronous steps that do no I/O and read no clock.
//!
//! Two hosts drive them: the rest of this crate, and the deterministic simulation. A host owns
//! the queues, locks, connections and store. Keep unordered maps and randomness out of here.

mod catch_up;
mod cooling;
mod delivery;
mod evictions;
mod handshake;
mod host;
pub mod instance_resume;
pub(crate) mod leases;
mod outcome;
mod reports;
mod round;
mod session;
mod session_table;
mod worker_state;

pub use catch_up::{CatchUpStep, job_messages};
pub use delivery::{Deliveries, Delivery};
pub use handshake::{Handshake, HandshakeStep};
pub use host::{RoundHost, RoundStage};
pub use leases::{HeartbeatEffect, LeaseCheck, heartbeat_effect, late_nodes, may_renew};
pub use outcome::RoundOutcome;
pub use reports::{REPORT_BATCH, ReportCommand, registration, report_command};
pub use round::{ROUND_PROPOSALS_MAX, RoundConfig, RoundRunner, first_commands};
pub use session::{LinkStatus, Session, SessionLink, TaskRecord};
pub use session_table::SessionTable;
pub use worker_state::WorkerState;
