//! Integration tests of `prism-chaos`, linked into one program.

mod agents;
mod archive;
mod checker;
mod data;
mod health;
mod plan;
mod proxy;
mod trend;
mod volume;
