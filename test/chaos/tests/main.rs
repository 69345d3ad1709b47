//! Integration tests of `prism-chaos`, linked into one program.

mod checker;
mod data;
mod volume;
