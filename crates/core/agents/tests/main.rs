//! Tests of the agent state machine.

mod attempts;
mod cancellation;
mod cooling;
mod files;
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
mod tickets;
mod trees;
mod turns;
mod twin;
mod types;
mod waiting;
mod world;
