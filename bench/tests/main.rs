//! Integration tests of `prism-bench`, linked into one program.

mod guests;
mod quick;
