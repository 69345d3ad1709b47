//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::decode::volumes::place;
pub use crate::output::find::{A_LIST, BEHIND_TEXT};
pub use crate::output::object::read;
pub use crate::paths::clean;
pub use crate::placeholder::{check, fill};
pub use crate::random::{Random, exp, ln, shuffled};
pub use crate::script::{for_linux, runner};
pub use crate::shell_line::line_in;
