//! Integration tests of `prism-chaos`, linked into one program.

mod agents;
mod checker;
mod data;
mod trend;
mod volume;
