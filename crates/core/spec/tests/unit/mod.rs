//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod decode_volumes;
mod output_beside;
mod output_find;
mod output_metrics;
mod output_object;
mod paths;
mod placeholder;
mod project;
mod random;
mod results;
mod script;
mod shell_line;
mod stdin;
mod workload;
