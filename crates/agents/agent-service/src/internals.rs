//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::inline_budget::InlineBudget;
pub use crate::schema::check;
