//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::decode::volumes::normalize_mount_path;
pub use crate::output::find::{LEADING_TEXT_ERROR, LIST_ERROR};
pub use crate::output::object::parse;
pub use crate::paths::clean;
pub use crate::placeholder::{check, fill};
pub use crate::random::{Random, exp, ln, shuffled};
pub use crate::script::{interpreter, to_unix_format};
pub use crate::shell_line::script_index;
