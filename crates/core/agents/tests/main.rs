//! Tests of the agent state machine.

mod attempts;
mod cancellation;
mod files;
mod lifecycle;
mod limits;
mod messaging;
mod properties;
mod races;
mod replays;
mod restored;
mod stashes;
mod steps;
mod trees;
mod waiting;
mod world;
