//! Integration tests of `prism-bench`, linked into one program.

mod e2b;
mod guests;
mod profile;
mod quick;
