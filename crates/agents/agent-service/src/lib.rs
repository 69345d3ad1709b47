//! The leader's side of durable agents. It turns calls from hosts and the gateway into commands,
//! moves large values to and from blob storage, and holds long polls. Its background tasks derive
//! their work from the state, so a new leader continues them.

#![forbid(unsafe_code)]

mod actions;
mod background;
mod blocked_saves;
mod calls;
mod files;
mod fork_plans;
mod fork_points;
mod hosts;
mod inline_budget;
#[doc(hidden)]
pub mod internals;
mod job_steps;
mod journal;
mod later_turns;
mod long_poll;
mod methods;
mod payloads;
mod prefetch;
mod queries;
mod replays;
mod rights;
mod schema;
mod sealing;
mod service;
mod stashes;
mod step_options;
mod tasks;
mod tickets;
mod turns;
pub mod views;

pub use actions::{CALL_TIMEOUT, budget};
pub use fork_plans::ResentMessages;
pub use job_steps::{JobAdmission, JobRequest};
pub use payloads::PayloadStore;
pub use service::{AgentService, CallContext};
pub use tasks::{TaskDetail, TaskSnapshot};
pub use turns::TurnSelector;

type Result<T, E = prism_types::Rejection> = std::result::Result<T, E>;
