//! Integration tests of `prism-types`, linked into one program.

mod telling;
