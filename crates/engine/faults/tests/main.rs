//! Integration tests of `prism-faults`, linked into one program.

mod uses;
