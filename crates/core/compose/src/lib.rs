//! Reads Compose files into the canonical model that `docker compose config` prints.
//!
//! The crate does no I/O: [`load`] reads through [`ProjectFiles`]. Each document is parsed,
//! interpolated, checked against the schema and rewritten to the long syntax. The documents are
//! then merged, defaults are filled in, and references between services are checked.

mod budget;
mod consistency;
mod defaults;
mod discovery;
mod dotenv;
mod encoding;
mod env_variables;
mod environment;
mod error;
mod files;
mod imports;
mod interpolate;
mod loader;
mod merge;
mod node;
mod paths;
mod project;
mod schema;
mod syntax;
#[cfg(test)]
mod tests;
mod yaml;

pub use budget::MAX_FILE_BYTES;
pub use discovery::{DEFAULT_FILES, normalize_project_name};
pub use encoding::decode_text;
pub use env_variables::{EnvVariables, env_file_text};
pub use error::{ComposeError, ComposeWarning, ErrorKind, SourceLocation, WarningKind};
pub use files::ProjectFiles;
pub use loader::load;
pub use node::{ComposeNode, NodeMap, NodeValue};
pub use project::{ComposeProject, LoadOptions};
pub use syntax::command::split_command;
