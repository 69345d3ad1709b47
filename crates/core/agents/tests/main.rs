//! Tests of the agent state machine.

mod lifecycle;
mod limits;
mod messaging;
mod properties;
mod restored;
mod stashes;
mod steps;
mod trees;
mod waiting;
mod world;
