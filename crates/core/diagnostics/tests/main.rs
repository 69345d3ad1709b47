//! Integration tests of `prism-diagnostics`, linked into one program.

mod error_summary;
