//! The lifecycle of a node's instances as a pure state machine: orders, restarts, health checks
//! and recovery.
//!
//! An executor (the worker or the simulation) passes each [`Input`] to [`InstanceManager::step`]
//! and carries out the returned [`Effect`]s. A *run* is one start of an instance, up to its exit.
//!
//! # Obligations of the executor
//!
//! - **Startup.** Call [`InstanceManager::recover`] with the last saved record of each instance and
//!   the runs that the drivers know. If a driver is unreachable, use
//!   [`InstanceManager::recover_except`], and hold its events until [`Input::DriverRecovered`].
//! - **Drift.** Send each driver's [`Input::Inventory`] periodically, and again soon while
//!   [`InstanceManager::suspects_drift`]. Take an inventory only after stepping the previous one.
//! - **Time.** Send [`Input::Tick`] at [`InstanceManager::next_wake`]. Keep stepping without a
//!   session, so that restarts survive a partition. Stop stepping before shutting down a driver.
//! - **Journal.** Begin effects in order, and write a `Save` before the effects that follow it.
//!   An executor that sends [`Input::Prepared`] before each first run may skip the records that fail
//!   [`SavedInstance::needs_write`]. Fail a first `Start` whose record cannot be written, and repair
//!   other failed writes later.
//! - **Operations.** Answer each `Start`, `Stop`, `Release` and `Destroy` with exactly one
//!   [`Input::Completed`], even after a panic. An instance has at most one operation in flight. All
//!   but `Start` must be idempotent, and are retried until they succeed. The `Start` of a
//!   `fetch_only` spec fetches its inputs and starts no run.
//! - **Services.** Route traffic by [`SavedInstance::endpoint_state`], and drain an instance as part
//!   of its `Stop`. Call [`InstanceManager::check_dependencies`] periodically while
//!   [`InstanceManager::has_gated_starts`].
//! - **Sessions.** Send [`Input::SessionOpened`] and read [`InstanceManager::holdings`] for the
//!   greeting, with no step in between. Queue later `Report`s behind the handshake, in order. When
//!   the session ends, drop the queue and send [`Input::SessionClosed`].
//!
//! # Obligations of a driver
//!
//! - After a successful `Start`, report the new run as running or exited, and report its exit once
//!   it finishes. This includes a stopped run, and a run that a crashed runtime lost.
//! - Deliver the events of one instance in order. They may overtake a completion. Events of the
//!   current run and of the last finished run may be repeated.
//! - Take start times from the clock of [`NodeTime::wall`]. The start time identifies a run, and
//!   the manager never starts two runs of an instance in the same millisecond.
//!
//! # Obligations of the leader
//!
//! Apply the greeting's statuses before sending the wanted list. Then send an order for each
//! instance that should stop, and for each that should start and is either missing from the
//! greeting or listed as exited under an older generation.

#![forbid(unsafe_code)]

mod backoff;
mod claims;
mod effect;
mod health;
mod input;
mod instance;
mod manager;
mod pages;
mod ports;
mod record;
mod waking;

pub use effect::{Effect, StartRequest};
pub use input::{Input, InventoryEntry, NodeTime, ObservedRun};
pub use manager::{ExecAdmission, InstanceManager, ServiceView};
pub use ports::PortScan;
pub use record::SavedInstance;
