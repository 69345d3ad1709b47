//! Integration tests of `prism-fuzz`, linked into one program.

mod listeners;
mod quick;
