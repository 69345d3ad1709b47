//! Tests of the agent state machine.

mod attempts;
mod cancellation;
mod cancelled_turns;
mod cooling;
mod files;
mod forks;
mod freezes;
mod lifecycle;
mod limits;
mod messaging;
mod packs;
mod properties;
mod queries;
mod races;
mod replays;
mod restored;
mod stashes;
mod steps;
mod tasks;
mod tickets;
mod trees;
mod turns;
mod twin;
mod types;
mod waiting;
mod world;
